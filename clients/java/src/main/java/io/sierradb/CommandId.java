package io.sierradb;

/**
 * Identifies a command, so that {@code Client.decide} lets it take effect only once. The id is
 * unique within the stream {@code scope}, whose partition key one of the new events must have.
 */
public record CommandId(String scope, String id) {
  public CommandId {
    if (scope.isEmpty() || id.isEmpty()) {
      throw new IllegalArgumentException("a command's scope and id must not be empty");
    }
  }
}

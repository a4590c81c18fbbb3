package io.sierradb;

/**
 * Identifies a command, so that {@code Client.decide} lets it take effect only once. The id is
 * unique within the stream {@code scope}, which is usually one that the command appends to. The
 * server records the id with a new event that has the scope's partition key, by which streams are
 * stored together. So one event must have that key.
 */
public record CommandId(String scope, String id) {
  public CommandId {
    if (scope.isEmpty() || id.isEmpty()) {
      throw new IllegalArgumentException("a command's scope and id must not be empty");
    }
  }
}

package io.sierradb.jackson;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.sierradb.internal.Forms;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.node.ArrayNode;
import tools.jackson.databind.node.JsonNodeFactory;
import tools.jackson.databind.node.ObjectNode;

/**
 * Makes the tree that an upcaster of {@link JacksonCodec} gets of an event with personal fields. It
 * follows the rules of {@link FormMap}. A node prints its children itself, so each container hides
 * the forms within it.
 */
final class FormNodes extends JsonNodeFactory {
  private static final long serialVersionUID = 1;

  @Override
  public ObjectNode objectNode() {
    return new Members(this);
  }

  @Override
  public ArrayNode arrayNode() {
    return new Items(this);
  }

  @Override
  public ArrayNode arrayNode(int capacity) {
    return arrayNode();
  }

  private static String hidden(String text) {
    byte[] json = text.getBytes(UTF_8);
    Forms found = Forms.in(json);
    if (found.hasNested() || found.hasStrayName()) {
      return "(JSON with a malformed personal field)";
    }
    return new String(
        Forms.replace(
            json, found.all(), form -> ('"' + Forms.printed(form.subject()) + '"').getBytes(UTF_8)),
        UTF_8);
  }

  private static final class Members extends ObjectNode {
    private static final long serialVersionUID = 1;

    Members(JsonNodeFactory factory) {
      super(factory);
    }

    @Override
    public boolean has(String name) {
      return super.get(name) != null;
    }

    @Override
    public JsonNode get(String name) {
      checkAccess(name);
      return super.get(name);
    }

    @Override
    public JsonNode path(String name) {
      checkAccess(name);
      return super.path(name);
    }

    @Override
    public JsonNode remove(String name) {
      checkAccess(name);
      return super.remove(name);
    }

    @Override
    public String toString() {
      return hidden(super.toString());
    }

    @Override
    public String toPrettyString() {
      return hidden(super.toPrettyString());
    }

    private void checkAccess(String name) {
      if (FormMap.isForm(size(), this::has)) {
        FormMap.checkAccess(name, has(name));
      }
    }
  }

  private static final class Items extends ArrayNode {
    private static final long serialVersionUID = 1;

    Items(JsonNodeFactory factory) {
      super(factory);
    }

    @Override
    public String toString() {
      return hidden(super.toString());
    }

    @Override
    public String toPrettyString() {
      return hidden(super.toPrettyString());
    }
  }
}

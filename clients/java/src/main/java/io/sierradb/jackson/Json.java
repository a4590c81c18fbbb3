package io.sierradb.jackson;

/** What the codecs need of Jackson 2 or 3. Its methods throw only unchecked exceptions. */
interface Json {
  /**
   * Why JSON couldn't be read, and where: the path has a dot before each name. It ends at a
   * personal field, since the keys of a map within that are personal too.
   */
  record Problem(String path, String text) {}

  /** Prefers Jackson 3, unless the application lacks it or a part of it. */
  static Json ofClasspath() {
    try {
      return new Jackson3();
    } catch (LinkageError e) {
      return new Jackson2();
    }
  }

  /** Takes an ObjectMapper of either version. */
  static Json of(Object mapper) {
    for (Class<?> kind = mapper.getClass(); kind != null; kind = kind.getSuperclass()) {
      if (kind.getName().equals("tools.jackson.databind.ObjectMapper")) {
        return new Jackson3(mapper);
      }
      if (kind.getName().equals("com.fasterxml.jackson.databind.ObjectMapper")) {
        return new Jackson2(mapper);
      }
    }
    throw new IllegalArgumentException("expected one of Jackson's mappers, not " + mapper);
  }

  byte[] write(Object value);

  /** Writes what {@link #readPlain} has returned, so a BigDecimal stays a number. */
  byte[] writePlain(Object value);

  <T> T read(byte[] json, Class<T> kind);

  /** Returns null if the JSON has a name that its class doesn't know. */
  <T> T readIfKnown(byte[] json, Class<T> kind);

  /** Returns maps, lists, strings, booleans and exact numbers. */
  Object readPlain(byte[] json);

  Problem problemOf(RuntimeException thrown);
}

package io.sierradb;

/** A codec can't read a stored event, or the key of its personal fields can't be used. */
public final class DecodingException extends SierraRuntimeException {
  private static final long serialVersionUID = 1;

  private final String stream;
  private final long version;
  private final String type;

  public DecodingException(String stream, long version, String type, Throwable cause) {
    this(stream, version, type, cause.getMessage(), cause);
  }

  DecodingException(String stream, long version, String type, String problem, Throwable cause) {
    super(
        "can't decode %s at version %s of %s: %s".formatted(type, version, stream, problem), cause);
    this.stream = stream;
    this.version = version;
    this.type = type;
  }

  public String stream() {
    return stream;
  }

  public long version() {
    return version;
  }

  public String type() {
    return type;
  }
}

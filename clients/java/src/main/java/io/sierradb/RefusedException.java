package io.sierradb;

/** The server has refused the request, and a retry won't change that. Nothing was stored. */
public sealed class RefusedException extends SierraException permits RestoredException {
  private static final long serialVersionUID = 1;

  private final String code;
  private final String address;

  public RefusedException(String code, String text, String address) {
    super(code + " " + text, null);
    this.code = code;
    this.address = address;
  }

  /** Returns the server's error code, or TLS for a certificate that isn't trusted. */
  public String code() {
    return code;
  }

  public String text() {
    return getMessage().substring(code.length() + 1);
  }

  public String address() {
    return address;
  }

  /** Throws this exception again, unless it has the code that the caller handles. */
  void throwUnless(String expectedCode) {
    if (!code.equals(expectedCode)) {
      throw this;
    }
  }
}

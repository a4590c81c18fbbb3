package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.sierradb.internal.Forms;
import io.sierradb.internal.Refusal;
import java.nio.ByteBuffer;
import java.security.GeneralSecurityException;
import java.util.Arrays;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;

/**
 * What the store has told of one subject's key, which is version 0 of the stream {@code
 * sealkey-SUBJECT}. The key's first half encrypts the subject's fields, and its second half makes
 * their nonces. Only a key that is known to be forgotten opens a field as null.
 */
final class SubjectKey {
  enum State {
    USABLE,
    FORGOTTEN,
    MISSING,
    UNDER_OTHER_SECRET,
    UNUSABLE
  }

  static final String PREFIX = "sealkey-";
  static final String TYPE = "KeyMade";
  static final int BYTES = 2 * Boxes.KEY_BYTES;
  private static final int PADDING_BYTES = 32;

  final State state;
  private final String subject;
  private final transient byte[] bytes;
  private final String problem;

  private SubjectKey(String subject, State state, byte[] bytes, String problem) {
    this.subject = subject;
    this.state = state;
    this.bytes = bytes;
    this.problem = problem;
  }

  static SubjectKey usable(String subject, byte[] bytes) {
    return new SubjectKey(
        subject,
        State.USABLE,
        bytes,
        "doesn't open a field, which is corrupt: restore or erase its event");
  }

  /** The problem completes a sentence about the key. */
  static SubjectKey lacking(String subject, State state, String problem) {
    return new SubjectKey(subject, state, null, problem);
  }

  static DecodingException unusable(String subject, String problem) {
    return new DecodingException(PREFIX + subject, 0, TYPE, problem, null);
  }

  /**
   * Returns the box of a field's JSON. Its number counts the boxes of the request. Whatever goes
   * into the box also goes into its nonce, so a nonce repeats only with the whole box.
   */
  String seal(String request, int number, byte[] json) {
    if (state != State.USABLE) {
      throw writeFailure();
    }
    byte[] padded = Arrays.copyOf(json, json.length + Math.floorMod(-json.length, PADDING_BYTES));
    Arrays.fill(padded, json.length, padded.length, (byte) ' ');
    return Boxes.seal(bytes, subject, nonceOf(request, number, padded), padded);
  }

  /** Throws unless the subject is known not to be forgotten. That needs no key, and no secret. */
  void checkRemembered() {
    if (state == State.FORGOTTEN || state == State.UNUSABLE) {
      throw writeFailure();
    }
  }

  /** Returns a field's JSON. */
  byte[] open(Boxes boxes, String box) {
    if (state == State.FORGOTTEN) {
      return "null".getBytes(UTF_8);
    }
    if (state != State.USABLE) {
      throw new Refusal(why());
    }
    byte[] padded = boxes.open(bytes, subject, box).orElseThrow(() -> new Refusal(why()));
    int end = padded.length;
    while (end > 0 && padded[end - 1] == ' ') {
      end--;
    }
    byte[] json = Arrays.copyOf(padded, end);
    if (!Forms.isValue(json)) {
      throw new Refusal(
          "a field of " + subject + " is corrupt: its box has no JSON value. Erase its event");
    }
    return json;
  }

  private RuntimeException writeFailure() {
    return state == State.FORGOTTEN ? new ForgottenException(subject) : unusable(subject, why());
  }

  private String why() {
    return "the key in " + PREFIX + subject + " " + problem;
  }

  private byte[] nonceOf(String request, int number, byte[] padded) {
    try {
      var hmac = Mac.getInstance("HmacSHA256");
      hmac.init(new SecretKeySpec(bytes, Boxes.KEY_BYTES, Boxes.KEY_BYTES, "HmacSHA256"));
      hmac.update(ByteBuffer.allocate(Integer.BYTES).putInt(number).array());
      hmac.update(request.getBytes(UTF_8));
      hmac.update((byte) 0);
      return hmac.doFinal(padded);
    } catch (GeneralSecurityException e) {
      throw new AssertionError("every Java platform has HMAC-SHA-256", e);
    }
  }
}

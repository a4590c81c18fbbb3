package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.security.GeneralSecurityException;
import java.util.Arrays;
import java.util.Base64;
import java.util.Optional;
import javax.crypto.AEADBadTagException;
import javax.crypto.Cipher;
import javax.crypto.spec.GCMParameterSpec;
import javax.crypto.spec.SecretKeySpec;

/**
 * Makes and opens boxes. A box is the base64 of a nonce, the AES-256-GCM ciphertext and its tag.
 * Its associated data is the subject. Keys and nonces are the first bytes of their arrays.
 */
final class Boxes {
  static final int KEY_BYTES = 32;
  static final int NONCE_BYTES = 12;
  private static final int TAG_BYTES = 16;
  private static final String ALGORITHM = "AES/GCM/NoPadding";

  // Getting a Cipher takes longer than opening a box, so the boxes of one page share one.
  private Cipher opening;

  /** Each box gets a new Cipher, since one refuses to encrypt with the same nonce twice. */
  static String seal(byte[] key, String subject, byte[] nonce, byte[] text) {
    try {
      var cipher = Cipher.getInstance(ALGORITHM);
      init(cipher, Cipher.ENCRYPT_MODE, key, subject, nonce);
      byte[] sealed = cipher.doFinal(text);
      var box = ByteBuffer.allocate(NONCE_BYTES + sealed.length).put(nonce, 0, NONCE_BYTES);
      return Base64.getEncoder().encodeToString(box.put(sealed).array());
    } catch (GeneralSecurityException e) {
      throw new IllegalStateException("this JVM can't encrypt with AES-256-GCM", e);
    }
  }

  /** Returns nothing if the box is malformed, was changed, or is of another key or subject. */
  synchronized Optional<byte[]> open(byte[] key, String subject, String box) {
    byte[] bytes = decode(box);
    if (bytes.length < NONCE_BYTES + TAG_BYTES) {
      return Optional.empty();
    }
    try {
      opening = opening == null ? Cipher.getInstance(ALGORITHM) : opening;
      init(opening, Cipher.DECRYPT_MODE, key, subject, bytes);
      return Optional.of(opening.doFinal(bytes, NONCE_BYTES, bytes.length - NONCE_BYTES));
    } catch (AEADBadTagException e) {
      return Optional.empty();
    } catch (GeneralSecurityException e) {
      throw new IllegalStateException("this JVM can't decrypt with AES-256-GCM", e);
    }
  }

  /** Returns no bytes unless the text is canonical. The JDK's decoder alone needs no padding. */
  private static byte[] decode(String box) {
    try {
      byte[] bytes = Base64.getDecoder().decode(box);
      // Only the bytes after the last group of three can be written in more than one way.
      byte[] rest = Arrays.copyOfRange(bytes, bytes.length - bytes.length % 3, bytes.length);
      return box.endsWith(Base64.getEncoder().encodeToString(rest)) ? bytes : new byte[0];
    } catch (IllegalArgumentException e) {
      return new byte[0];
    }
  }

  private static void init(Cipher cipher, int mode, byte[] key, String subject, byte[] nonce)
      throws GeneralSecurityException {
    cipher.init(
        mode,
        new SecretKeySpec(key, 0, KEY_BYTES, "AES"),
        new GCMParameterSpec(TAG_BYTES * Byte.SIZE, nonce, 0, NONCE_BYTES));
    cipher.updateAAD(subject.getBytes(UTF_8));
  }
}

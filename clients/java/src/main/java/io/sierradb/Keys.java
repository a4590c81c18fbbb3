package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.HexFormat;
import java.util.Optional;
import java.util.UUID;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Derives partition keys from the names of streams, exactly as the server does. Streams with the
 * same key are stored together.
 *
 * <p>A name of the form {@code {UUID}name} states its key explicitly. A hash tag is the text in a
 * name's first braces. Bits 46 to 61 of the key select the partition.
 */
final class Keys {
  private static final byte[] NAMESPACE =
      HexFormat.of().parseHex("219bd637e27953e99e2beabe5d9120cc");
  private static final Pattern EXPLICIT =
      Pattern.compile("(?is)^\\{([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})}(?=.)");
  private static final Pattern HASH_TAG = Pattern.compile("[^{]*\\{([^}]+)}");
  private static final int NAME_BYTES_MAX = 255;

  private Keys() {}

  /** Returns the explicit key, or else a version 5 UUID of the hash tag or the whole name. */
  static UUID keyOf(String stream) {
    if (stream.indexOf('{') < 0) {
      return derivedFrom(stream);
    }
    Matcher explicit = EXPLICIT.matcher(stream);
    if (explicit.lookingAt()) {
      return UUID.fromString(explicit.group(1));
    }
    Matcher tag = HASH_TAG.matcher(stream);
    return derivedFrom(tag.lookingAt() ? tag.group(1) : stream);
  }

  private static UUID derivedFrom(String text) {
    try {
      var sha1 = MessageDigest.getInstance("SHA-1");
      sha1.update(NAMESPACE);
      var digest = ByteBuffer.wrap(sha1.digest(text.getBytes(UTF_8)));
      return new UUID(
          digest.getLong() & ~0xf000L | 0x5000, digest.getLong() & ~(1L << 62) | 1L << 63);
    } catch (NoSuchAlgorithmException e) {
      throw new AssertionError("every Java platform has SHA-1", e);
    }
  }

  static int partitionOf(String stream, long partitionCount) {
    return (int) ((keyOf(stream).getLeastSignificantBits() >> 46 & 0xffff) % partitionCount);
  }

  /** Removes an explicit partition key. */
  static String bareName(String stream) {
    return EXPLICIT.matcher(stream).replaceFirst("");
  }

  /**
   * Returns the name of the stream that holds this stream's snapshots, or nothing if that name
   * would be too long. Snapshots are cached states of the stream. Both streams have the same
   * partition key and so the same log, in which waiting for the later of two erasures covers both.
   */
  static Optional<String> snapshotStreamOf(String stream) {
    return Optional.of("folded-" + bareName(stream))
        .filter(name -> name.getBytes(UTF_8).length <= NAME_BYTES_MAX)
        .map(name -> "{" + keyOf(stream) + "}" + name);
  }
}

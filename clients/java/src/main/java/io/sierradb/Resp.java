package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayOutputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.ProtocolException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;

/**
 * Writes commands and reads replies in RESP2. A reply is bytes, a long, a list, null, or a {@link
 * RefusedException}. One that is malformed or exceeds a limit gets a {@link ProtocolException}.
 * tests/libraries/test_parsers.py compares the parser with hiredis.
 */
final class Resp {
  private static final int BUFFER_BYTES = 16 << 10;
  private static final int LENGTH_BYTES_MAX = "$2147483647\r\n\r\n".length();
  private static final int DIGITS_MAX = "9223372036854775808".length();
  private static final int DEPTH_MAX = 32;
  private static final int LINE_BYTES_MAX = 1 << 20;
  // No string or array of a node is longer. This is also the limit of Redis.
  private static final int LENGTH_MAX = 512 << 20;

  private final InputStream input;
  private final OutputStream output;
  private final String address;
  private final byte[] received = new byte[BUFFER_BYTES];
  private final byte[] unsent = new byte[BUFFER_BYTES];
  private int next;
  private int end;
  private int unsentCount;

  Resp(InputStream input, OutputStream output, String address) {
    this.input = input;
    this.output = output;
    this.address = address;
  }

  /** Sends the commands as one pipeline, and returns a reply for each. */
  List<Object> exchange(List<Words> commands) throws IOException {
    for (Words command : commands) {
      makeRoom(0);
      putLength('*', command.bytes.size());
      for (byte[] word : command.bytes) {
        putWord(word);
      }
    }
    flush();
    var replies = new ArrayList<Object>(commands.size());
    while (replies.size() < commands.size()) {
      replies.add(readValue(0));
    }
    return replies;
  }

  private void putWord(byte[] word) throws IOException {
    makeRoom(word.length);
    putLength('$', word.length);
    if (word.length > BUFFER_BYTES - LENGTH_BYTES_MAX) {
      flush();
      output.write(word);
    } else {
      System.arraycopy(word, 0, unsent, unsentCount, word.length);
      unsentCount += word.length;
    }
    putLineEnd();
  }

  private void makeRoom(int wordBytes) throws IOException {
    if (wordBytes > BUFFER_BYTES - LENGTH_BYTES_MAX - unsentCount) {
      flush();
    }
  }

  private void putLength(char kind, int length) {
    unsent[unsentCount++] = (byte) kind;
    int unit = 1;
    while (length / unit >= 10) {
      unit *= 10;
    }
    for (; unit > 0; unit /= 10) {
      unsent[unsentCount++] = (byte) ('0' + length / unit % 10);
    }
    putLineEnd();
  }

  private void putLineEnd() {
    unsent[unsentCount++] = '\r';
    unsent[unsentCount++] = '\n';
  }

  private void flush() throws IOException {
    output.write(unsent, 0, unsentCount);
    unsentCount = 0;
  }

  private Object readValue(int depth) throws IOException {
    require(depth < DEPTH_MAX);
    return switch (readByte()) {
      case '$' -> readString(readLength());
      case '*' -> readList(readLength(), depth);
      case ':' -> readNumber();
      case '+' -> readLine();
      case '-' -> {
        String[] parts = new String(readLine(), UTF_8).split(" ", 2);
        yield new RefusedException(parts[0], parts[parts.length - 1], address);
      }
      default -> throw notResp();
    };
  }

  private Object readList(int length, int depth) throws IOException {
    if (length < 0) {
      return null;
    }
    var items = new ArrayList<Object>(Math.min(length, BUFFER_BYTES));
    while (items.size() < length) {
      items.add(readValue(depth + 1));
    }
    return items;
  }

  private Object readString(int length) throws IOException {
    if (length < 0) {
      return null;
    }
    byte[] bytes = length <= end - next ? takeReceived(length) : awaitBytes(length);
    require(readByte() == '\r' && readByte() == '\n');
    return bytes;
  }

  private byte[] takeReceived(int length) {
    var bytes = new byte[length];
    System.arraycopy(received, next, bytes, 0, length);
    next += length;
    return bytes;
  }

  /** The array grows as its bytes arrive, so a wrong length allocates little. */
  private byte[] awaitBytes(int length) throws IOException {
    var bytes = new byte[Math.min(length, LINE_BYTES_MAX)];
    for (int done = 0; done < length; ) {
      if (done == bytes.length) {
        bytes = Arrays.copyOf(bytes, (int) Math.min(length, 2L * done));
      }
      fill();
      int count = Math.min(end - next, bytes.length - done);
      System.arraycopy(received, next, bytes, done, count);
      next += count;
      done += count;
    }
    return bytes;
  }

  private int readLength() throws IOException {
    long length = readNumber();
    require(length >= -1 && length <= LENGTH_MAX);
    return (int) length;
  }

  /** The allowed digits stay below 2^64, so an overflow always gives the wrong sign. */
  private long readNumber() throws IOException {
    byte first = readByte();
    long number = first == '-' ? -readDigits(readByte()) : readDigits(first);
    require(number < 0 == (first == '-'));
    return number;
  }

  /** A number has at least one digit, and only 0 itself begins with a zero. */
  private long readDigits(byte first) throws IOException {
    long size = 0;
    int count = 0;
    for (byte digit = first; digit != '\r'; digit = readByte()) {
      require(digit >= '0' && digit <= '9' && ++count <= DIGITS_MAX);
      size = 10 * size + digit - '0';
    }
    require(readByte() == '\n' && (count == 1 || first > '0'));
    return size;
  }

  private byte[] readLine() throws IOException {
    var line = new ByteArrayOutputStream();
    for (byte one = readByte(); one != '\r'; one = readByte()) {
      require(one != '\n' && line.size() < LINE_BYTES_MAX);
      line.write(one);
    }
    require(readByte() == '\n');
    return line.toByteArray();
  }

  private byte readByte() throws IOException {
    fill();
    return received[next++];
  }

  private void fill() throws IOException {
    if (next == end) {
      int count = input.read(received);
      if (count < 0) {
        throw new EOFException("the node has closed the connection");
      }
      next = 0;
      end = count;
    }
  }

  private static void require(boolean isWellFormed) throws ProtocolException {
    if (!isWellFormed) {
      throw notResp();
    }
  }

  private static ProtocolException notResp() {
    return new ProtocolException("the reply isn't RESP: check the port, and whether it needs TLS");
  }
}

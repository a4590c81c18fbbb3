package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.SequenceInputStream;
import java.net.ProtocolException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HexFormat;
import java.util.List;
import java.util.stream.Collectors;

/**
 * Feeds the RESP parser the inputs of tests/libraries/test_parsers.py, which describes the lines
 * that both exchange. This class is in the library's package, because the parser isn't public.
 */
final class ParserDriver {
  private static final HexFormat HEX = HexFormat.of();
  private static final int REPLACEMENT_CHARACTER = 0xfffd;

  private ParserDriver() {}

  public static void main(String[] args) throws IOException {
    try (var lines = new BufferedReader(new InputStreamReader(System.in, UTF_8))) {
      for (String line = lines.readLine(); line != null; line = lines.readLine()) {
        List<String> words = List.of(line.split(" "));
        var chunks =
            words.stream().skip(1).map(HEX::parseHex).map(ByteArrayInputStream::new).toList();
        // Each read of this stream ends with its chunk.
        var input = new SequenceInputStream(Collections.enumeration(chunks));
        System.out.println(String.join(" ", parse(input, Integer.parseInt(words.get(0)))));
      }
    }
  }

  private static List<String> parse(InputStream input, int count) throws IOException {
    var resp = new Resp(input, OutputStream.nullOutputStream(), "fuzzer");
    var shown = new ArrayList<String>();
    try {
      while (shown.size() < count) {
        shown.add(show(resp.exchange(List.of(new Words("PING"))).get(0)));
      }
    } catch (ProtocolException e) {
      shown.add("malformed");
    } catch (EOFException e) {
      shown.add("waiting");
    }
    return shown;
  }

  private static String show(Object value) {
    if (value instanceof List<?> items) {
      return items.stream().map(ParserDriver::show).collect(Collectors.joining(",", "[", "]"));
    }
    if (value instanceof RefusedException error) {
      String text = error.getMessage().replace(Character.toString(REPLACEMENT_CHARACTER), "");
      return "-" + HEX.formatHex(text.getBytes(UTF_8));
    }
    return value instanceof byte[] bytes ? "$" + HEX.formatHex(bytes) : String.valueOf(value);
  }
}

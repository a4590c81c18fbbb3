package io.sierradb;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.BitSet;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Tells whether a consumer group's filter lets through all events that a worker asks for, and
 * widens it.
 *
 * <p>A filter has patterns for the names of streams, and items. An event passes if its stream fits
 * any pattern, and if it has one of the types and all of the tags of any item. What is left out
 * doesn't restrict. A filter <i>covers</i> another if every event that passes the other passes it
 * too. In doubt, the answer is that it doesn't.
 */
record Covering(List<String> patterns, List<Filter> items) {
  // One part of a pattern: a set in brackets, or a byte that may be escaped. The server reads them
  // in the same way.
  private static final Pattern PART =
      Pattern.compile("\\[(\\^?)((?:\\\\.|.-.|[^\\]])*+)\\]?|\\\\?(.)", Pattern.DOTALL);
  private static final Pattern MEMBER = Pattern.compile("\\\\.|(.)-.|.", Pattern.DOTALL);
  private static final int BYTES = 256;

  /** A part of a pattern: a star, or the bytes of which it takes one. */
  private record Part(boolean isStar, BitSet bytes) {
    boolean takes(Part other) {
      return !other.isStar && other.bytes.stream().allMatch(bytes::get);
    }
  }

  /** Parses {@code [MATCH pattern ...] [EVENT n type ...] [TAGS a,b] [OR ...]}. */
  static Covering of(List<String> words) {
    var patterns = new ArrayList<String>();
    var items = new ArrayList<Filter>();
    Filter item = Filter.ALL;
    for (Iterator<String> rest = words.iterator(); rest.hasNext(); ) {
      switch (rest.next()) {
        case "MATCH" -> patterns.add(rest.next());
        case "EVENT" -> {
          int count = Integer.parseInt(rest.next());
          item = new Filter(Stream.generate(rest::next).limit(count).toList(), item.tags());
        }
        case "TAGS" -> item = item.withTags(rest.next().split(","));
        default -> {
          items.add(item);
          item = Filter.ALL;
        }
      }
    }
    items.add(item);
    return new Covering(patterns.isEmpty() ? List.of("*") : patterns, items);
  }

  boolean covers(Covering wanted) {
    return wanted.items.stream().allMatch(this::coversItem)
        && wanted.patterns.stream()
            .allMatch(one -> patterns.stream().anyMatch(own -> coversPattern(own, one)));
  }

  /** Returns the words of a filter that covers both. There are none if every event passes. */
  Words widened(Covering wanted) {
    var typesByTags = new LinkedHashMap<List<String>, List<String>>();
    for (Filter item : Stream.concat(items.stream(), wanted.items.stream()).toList()) {
      typesByTags.merge(
          union(item.tags(), List.of()),
          item.types(),
          (own, other) -> own.isEmpty() || other.isEmpty() ? List.of() : union(own, other));
    }
    var merged = new ArrayList<Filter>();
    typesByTags.forEach((tags, types) -> merged.add(new Filter(types, tags)));
    List<String> either = union(patterns, wanted.patterns);
    return new Query("", merged, either.contains("*") ? List.of() : either, false).words();
  }

  private static List<String> union(List<String> first, List<String> second) {
    return Stream.concat(first.stream(), second.stream()).distinct().sorted().toList();
  }

  private boolean coversItem(Filter wanted) {
    List<List<String>> fitting =
        items.stream()
            .filter(it -> wanted.tags().containsAll(it.tags()))
            .map(Filter::types)
            .toList();
    return fitting.contains(List.of())
        || (!wanted.types().isEmpty()
            && fitting.stream().flatMap(List::stream).toList().containsAll(wanted.types()));
  }

  /** Matches a pattern against the parts of another. The ends are how many it can have taken. */
  private static boolean coversPattern(String pattern, String wanted) {
    List<Part> parts = partsOf(wanted);
    var ends = new BitSet();
    ends.set(0);
    for (Part own : partsOf(pattern)) {
      var next = new BitSet();
      for (int end = ends.nextSetBit(0); end >= 0; end = ends.nextSetBit(end + 1)) {
        if (own.isStar) {
          next.set(end, parts.size() + 1);
        } else if (end < parts.size() && own.takes(parts.get(end))) {
          next.set(end + 1);
        }
      }
      ends = next;
    }
    return ends.get(parts.size());
  }

  private static List<Part> partsOf(String pattern) {
    String bytes = new String(pattern.getBytes(UTF_8), ISO_8859_1);
    return PART.matcher(bytes).results().map(Covering::partOf).toList();
  }

  private static Part partOf(MatchResult part) {
    var bytes = new BitSet();
    if (part.group().equals("?")) {
      bytes.set(0, BYTES);
    } else if (part.group(3) != null) {
      bytes.set(part.group(3).charAt(0));
    } else {
      for (MatchResult member : MEMBER.matcher(part.group(2)).results().toList()) {
        char last = member.group().charAt(member.group().length() - 1);
        char first = member.group(1) == null ? last : member.group(1).charAt(0);
        bytes.set(Math.min(first, last), Math.max(first, last) + 1);
      }
      bytes.flip(0, part.group(1).isEmpty() ? 0 : BYTES);
    }
    return new Part(part.group().equals("*"), bytes);
  }
}

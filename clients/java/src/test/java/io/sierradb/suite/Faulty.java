package io.sierradb.suite;

import static io.sierradb.suite.Values.JSON;

import io.sierradb.Snapshots;
import java.util.List;

/**
 * Dumps and loads the state of the driver's fold, a list of payloads, and goes wrong where a
 * payload asks for it. The driver uses this for the schema "faulty".
 */
final class Faulty {
  private Faulty() {}

  static Snapshots<List<String>> orElse(Snapshots<List<String>> usual) {
    return usual.schema().equals("faulty")
        ? new Snapshots<>(usual.schema(), usual.every(), Faulty::dump, Faulty::load)
        : usual;
  }

  /**
   * Throws for "undumpable", also empties its argument for "spoiled", overflows the stack for
   * "endless", and omits "lossy".
   */
  private static byte[] dump(List<String> state) {
    if (state.contains("spoiled")) {
      state.clear();
      throw new IllegalStateException("spoiled");
    }
    if (state.contains("undumpable")) {
      throw new AssertionError("undumpable");
    }
    if (state.contains("endless")) {
      throw new StackOverflowError();
    }
    return JSON.writeValueAsBytes(state.stream().filter(text -> !text.equals("lossy")).toList());
  }

  /** Throws for "unloadable". It checks nothing else, so the fold may get null as its state. */
  private static List<String> load(byte[] json) {
    String[] stored = JSON.readValue(json, String[].class);
    if (stored != null && List.of(stored).contains("unloadable")) {
      throw new NoClassDefFoundError("unloadable");
    }
    return stored == null ? null : List.of(stored);
  }
}

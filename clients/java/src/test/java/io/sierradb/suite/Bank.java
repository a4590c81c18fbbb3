package io.sierradb.suite;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.sierradb.Client;
import io.sierradb.CommandId;
import io.sierradb.Fold;
import io.sierradb.Hooks;
import io.sierradb.NewEvent;
import io.sierradb.jackson.JsonCodec;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/**
 * Runs the debits of tests/libraries/test_bank.py, whose TypeScript worker makes the credits. Each
 * input line has a transfer's id, a source account, a target account and an amount. The debit is
 * stored once for its id, and only if the source's balance covers it. The output line is "done",
 * "refused" or "repeat", and the id.
 */
public final class Bank {
  sealed interface Movement {}

  record Debited(String transfer, String target, int amount) implements Movement {}

  record Credited(String transfer, int amount) implements Movement {}

  private static final JsonCodec<Movement> CODEC = JsonCodec.of(Movement.class);
  private static final Fold<Integer, Movement> BALANCE =
      Fold.of(
          () -> 0,
          (sum, event) ->
              sum + (event instanceof Debited out ? -out.amount : ((Credited) event).amount));

  private Bank() {}

  public static void main(String[] urls) throws IOException {
    var hooks =
        new Hooks() {
          @Override
          public Map<String, ?> metadata() {
            return Map.of("traceparent", UUID.randomUUID());
          }
        };
    ExecutorService threads = Executors.newFixedThreadPool(16);
    Thread.setDefaultUncaughtExceptionHandler((thread, e) -> System.out.println("error " + e));
    try (var db = Client.builder(urls).timeout(Duration.ofMinutes(2)).hooks(hooks).build(CODEC);
        var input = new BufferedReader(new InputStreamReader(System.in, UTF_8))) {
      input.lines().forEach(line -> threads.execute(() -> debit(db, line.split(" "))));
    }
    threads.shutdownNow();
  }

  /**
   * Folds the balance, with a snapshot every 20 events, and appends the debit unless the account
   * has changed meanwhile. The hook gives each try other metadata, which must not keep a repeat
   * from being recognised.
   */
  private static void debit(Client<Movement> db, String[] words) {
    String source = words[1];
    var debit = new Debited(words[0], words[2], Integer.parseInt(words[3]));
    var snapshots = CODEC.snapshots(Integer.class, 1).every(20);
    var outcome =
        db.decide(
            new CommandId(source, debit.transfer),
            view ->
                view.fold(source, BALANCE, snapshots) < debit.amount
                    ? List.of()
                    : List.of(NewEvent.of(source, debit)));
    System.out.println(
        (outcome.isRepeat() ? "repeat " : outcome.events().isEmpty() ? "refused " : "done ")
            + debit.transfer);
  }
}

package io.sierradb;

import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.ThreadLocalRandom;

/**
 * Runs one call of {@code Client.decide}: calls the application's function, commits its events, and
 * repeats both after a conflict. Tries are separated by random pauses of growing length, and share
 * one deadline.
 *
 * <p>The function reads through a view, which turns its reads into guards: conditions that the
 * server checks at the commit. If the function stores nothing or throws, its guards are still
 * checked, so that no refusal rests on stale data. After a few conflicts the loader waives that
 * ({@code confirms}), since its reads are then linearizable.
 *
 * <p>With a command id, the server records the id, so the command takes effect once. Without one,
 * only the request key, by which the server knows a repeated commit, keeps a delayed copy of one
 * try from being stored beside a later try. A conflict isn't {@code isFinal} if such a copy could
 * still be stored.
 */
final class Decision<E> {
  private static final long PAUSE_MS_MAX = 50;

  private final Session session;
  private final Codec<E> codec;
  private final CommandId command;
  private final long deadline;
  private final StoreLoader<E> loader;
  private long pauseMs = 1;
  // A try of which a copy is unanswered. Without a command, later tries keep its key, which stops
  // that copy.
  private Commit<E> doubtful;

  Decision(Session session, Codec<E> codec, CommandId command, Contention contention) {
    this.session = session;
    this.codec = codec;
    this.command = command;
    deadline = session.deadline();
    loader = new StoreLoader<>(session, codec, deadline, contention);
  }

  <X extends Exception> Outcome<E> run(Decider<E, X> decider) throws X {
    try {
      while (true) {
        Optional<Outcome<E>> outcome = tryOnce(decider);
        if (outcome.isPresent()) {
          Outcome<E> done = outcome.get();
          return done.isRepeat() ? Recall.locate(session, done, command.scope(), deadline) : done;
        }
      }
    } catch (SierraException | CancellationException e) {
      if (doubtful == null) {
        throw e;
      }
      throw new UnknownOutcomeException(
          "A delayed copy of an earlier try may have taken effect", e, null);
    }
  }

  /**
   * Calls the function and commits, or returns nothing after a conflict. The function's exception
   * is a refusal, which is thrown only once its reads are confirmed. The command id is sent even
   * then, because a repeated command may refuse only for seeing its own first events. A value for a
   * forgotten subject is a refusal too.
   */
  private <X extends Exception> Optional<Outcome<E>> tryOnce(Decider<E, X> decider) throws X {
    var view = new View<>(loader);
    List<? extends NewEvent<? extends E>> events;
    Time.throwIfInterrupted();
    try {
      events = decider.decide(view);
    } catch (Exception | AssertionError refusal) {
      if (refusal instanceof InterruptedException
          || (refusal instanceof UnavailableException && Time.now() >= deadline)) {
        throw refusal;
      }
      Optional<Outcome<E>> outcome = commit(view, List.of());
      if (upholdsRefusal(outcome)) {
        throw refusal;
      }
      return outcome;
    }
    try {
      return commit(view, Objects.requireNonNull(events, "for no events, return List.of()"));
    } catch (ForgottenException forgotten) {
      Optional<Outcome<E>> outcome = commit(view, List.of());
      if (upholdsRefusal(outcome)) {
        throw forgotten;
      }
      return outcome;
    }
  }

  /** A refusal stands unless there was a conflict, or an earlier try has taken effect. */
  private boolean upholdsRefusal(Optional<Outcome<E>> outcome) {
    return outcome.filter(done -> !done.isRepeat() && done.events().isEmpty()).isPresent();
  }

  /**
   * Sends the unanswered try again, to learn its outcome. The function may have refused only
   * because it has seen the events of its own delayed copy.
   */
  private Optional<Outcome<E>> resend() {
    try {
      return Optional.of(doubtful.send(session, deadline));
    } catch (ConflictException e) {
      return Optional.empty();
    }
  }

  /** Commits one try. After a conflict, it pauses and returns nothing. */
  private Optional<Outcome<E>> commit(View<E> view, List<? extends NewEvent<? extends E>> events) {
    boolean writes = !events.isEmpty();
    List<Guard> guards = writes || loader.confirms() ? view.guards() : List.of();
    var commit = new Commit<>(codec, events, guards, session.hooks.metadata());
    commit.command = command;
    if (writes && command == null && doubtful != null) {
      commit.key = doubtful.key;
    }
    try {
      Outcome<E> outcome = commit.send(session, deadline);
      return Optional.of(
          writes || command != null || doubtful == null ? outcome : resend().orElse(outcome));
    } catch (ConflictException conflict) {
      if (!conflict.isFinal()) {
        doubtful = commit;
      }
      Time.sleep(ThreadLocalRandom.current().nextLong(pauseMs + 1), deadline);
      if (writes && Time.now() >= deadline) {
        throw conflict;
      }
      pauseMs = Math.min(2 * pauseMs, PAUSE_MS_MAX);
      loader.retry(conflict);
      return Optional.empty();
    }
  }
}

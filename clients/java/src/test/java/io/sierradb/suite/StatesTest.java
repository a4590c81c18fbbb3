package io.sierradb.suite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.sierradb.Client;
import io.sierradb.Fold;
import io.sierradb.NewEvent;
import io.sierradb.RefusedException;
import io.sierradb.Snapshots;
import io.sierradb.jackson.JsonCodec;
import io.sierradb.testing.SierraExtension;
import java.math.BigDecimal;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.UUID;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledIfSystemProperty;
import org.junit.jupiter.api.extension.RegisterExtension;

/**
 * Tests which states of a fold get snapshots, on a temporary node that allows no erasure, as a real
 * one by default. The conformance suite covers what all libraries share.
 */
@Timeout(120)
@EnabledIfSystemProperty(named = "sierradb.program", matches = ".+")
final class StatesTest {
  sealed interface Change {}

  record Changed() implements Change {}

  record Cart(Map<String, List<BigDecimal>> prices, Set<String> coupons) {}

  record Ranking(SortedMap<String, Integer> points) {}

  /** Compares only its id, and JSON lacks its visits. */
  static final class Entity {
    public int id;
    private int visits;

    @Override
    public boolean equals(Object other) {
      return other instanceof Entity entity && entity.id == id;
    }

    @Override
    public int hashCode() {
      return id;
    }

    @Override
    public String toString() {
      return id + " with " + visits + " visits";
    }
  }

  @RegisterExtension
  static final SierraExtension NODE = new SierraExtension(Map.of("deletion.streams", ""));

  private static final JsonCodec<Change> CODEC = JsonCodec.of(Change.class);

  private final Client<Change> db =
      Client.builder(NODE.url()).timeout(Duration.ofHours(1)).build(CODEC);

  /** Folds one event into the state, twice. Returns whether the second fold has used a snapshot. */
  private <S> boolean isStored(Class<S> type, S state) {
    return isStored(CODEC.snapshots(type, "state 1").every(1), state);
  }

  private <S> boolean isStored(Snapshots<S> snapshots, S state) {
    String stream = UUID.randomUUID().toString();
    var calls = new AtomicInteger();
    Fold<S, Change> fold =
        Fold.of(
            () -> state,
            (same, event) -> {
              calls.incrementAndGet();
              return same;
            });
    db.append(NewEvent.of(stream, new Changed()));
    for (int round = 0; round < 2; round++) {
      calls.set(0);
      db.decide(view -> {
        assertEquals(state, view.fold(stream, fold, snapshots));
        return List.of();
      });
    }
    return calls.get() == 0;
  }

  @AfterEach
  void close() {
    db.close();
  }

  @Test
  void storesNoStateThatWouldBehaveOtherwise() {
    var entity = new Entity();
    entity.visits = 1;
    List<BigDecimal> shared = new ArrayList<>();
    assertFalse(isStored(Entity.class, entity));
    assertFalse(isStored(AtomicLong.class, new AtomicLong()));
    assertFalse(isStored(Cart.class, new Cart(new TreeMap<>(), Set.of())));
    assertFalse(isStored(Cart.class, new Cart(Map.of(), new LinkedHashSet<>(List.of("b", "a")))));
    assertFalse(isStored(Cart.class, new Cart(Map.of("a", shared, "b", shared), Set.of())));
    assertFalse(isStored(Ranking.class, new Ranking(new TreeMap<>(String.CASE_INSENSITIVE_ORDER))));
  }

  @Test
  void looksIntoAnOptional() {
    var entity = new Entity();
    var snapshots =
        new Snapshots<Optional<Entity>>(
            "state 1", 1, state -> new byte[] {'0'}, json -> Optional.of(new Entity()));
    assertTrue(isStored(snapshots, Optional.of(entity)));
    entity.visits = 1;
    assertFalse(isStored(snapshots, Optional.of(entity)));
  }

  @Test
  void storesAStateThatComesBack() {
    var prices = List.of(new BigDecimal("1.50"));
    assertTrue(isStored(Entity.class, new Entity()));
    assertTrue(isStored(Cart.class, new Cart(Map.of("a", prices, "b", prices), Set.of("x", "y"))));
    assertTrue(isStored(Ranking.class, new Ranking(new TreeMap<>(Map.of("ann", 1)))));
  }

  @Test
  void mayNotErase() {
    db.append(NewEvent.of("person-7", new Changed()));
    var refusal = assertThrows(RefusedException.class, () -> db.erase("person-7"));
    assertTrue(refusal.text().contains("deletion.streams"));
  }
}

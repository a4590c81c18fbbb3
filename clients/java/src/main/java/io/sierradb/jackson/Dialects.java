package io.sierradb.jackson;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.sierradb.internal.Forms;
import io.sierradb.internal.Readings;
import io.sierradb.internal.Refusal;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentHashMap.KeySetView;
import java.util.function.Function;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.DeserializationConfig;
import tools.jackson.databind.JavaType;
import tools.jackson.databind.MapperFeature;
import tools.jackson.databind.ObjectMapper;
import tools.jackson.databind.PropertyName;
import tools.jackson.databind.deser.BeanDeserializerBuilder;
import tools.jackson.databind.deser.ValueDeserializerModifier;
import tools.jackson.databind.introspect.BeanPropertyDefinition;
import tools.jackson.databind.module.SimpleModule;

/**
 * Chooses the mapper that reads stored JSON. Release 0.2.0 could write by Jackson 2, which names
 * some properties of beans differently, and nothing in an event says so. If a class has such a
 * property, each mapper reads the JSON and writes it again, and the one that keeps most is taken.
 * So the checks for renamed and personal fields see the names that are stored.
 */
final class Dialects {
  /** Writes all JSON, and reads it unless another mapper does better. */
  final Json current;

  private final Json older;
  // As a plain mapper of Jackson 2 did, this one also fills final fields and getters' collections.
  private final Json filling;
  // The properties that only the other mappers can set, of the classes that have been read so far.
  private final KeySetView<String, ?> olderNames = ConcurrentHashMap.newKeySet();

  Dialects(ObjectMapper given) {
    ObjectMapper named =
        given
            .rebuild()
            .accessorNaming(new OlderNames())
            .disable(MapperFeature.FIX_FIELD_NAME_UPPER_CASE_PREFIX)
            .build();
    ObjectMapper filler =
        named
            .rebuild()
            .enable(MapperFeature.ALLOW_FINAL_FIELDS_AS_MUTATORS)
            .enable(MapperFeature.USE_GETTERS_AS_SETTERS)
            .build();
    older = new Json(named);
    filling = new Json(filler);
    var survey = new Survey(filler.deserializationConfig(), olderNames);
    current = new Json(given, new SimpleModule().setDeserializerModifier(survey));
  }

  /** Calls the reader with the right mapper, and may first call it with another. */
  <T> T read(byte[] bytes, Class<?> kind, Function<Json, T> reader) {
    T value;
    try {
      value = reader.apply(current); // this comes first, since it surveys the classes
    } catch (RuntimeException e) {
      if (olderNamesIn(bytes).isEmpty()) {
        throw e;
      }
      return reader.apply(choose(bytes, kind));
    }
    if (!olderNamesIn(bytes).isEmpty()) {
      Json chosen = choose(bytes, kind);
      return chosen == current ? value : reader.apply(chosen);
    }
    if (!olderNames.isEmpty() && current.readIfKnown(bytes, kind) == null) {
      var stored = Fact.allOf(current.readPlain(bytes));
      if (Trial.of(older, bytes, kind, stored).covers(Trial.of(current, bytes, kind, stored))) {
        reader.apply(older); // a field may have been renamed to one that only this mapper sees
      }
    }
    return value;
  }

  private List<String> olderNamesIn(byte[] bytes) {
    if (olderNames.isEmpty()) {
      return List.of();
    }
    String text = new String(bytes, UTF_8);
    return olderNames.stream().filter(name -> text.contains(name + '"')).sorted().toList();
  }

  private Json choose(byte[] bytes, Class<?> kind) {
    Set<Fact> stored = Fact.allOf(current.readPlain(bytes));
    Trial ours = Trial.of(current, bytes, kind, stored);
    Trial theirs = Trial.of(older, bytes, kind, stored);
    boolean isTheirs =
        theirs.covers(ours) && (!ours.covers(theirs) || theirs.addedNames() <= ours.addedNames());
    Trial best = isTheirs ? theirs : ours;
    if (best.lost().findAny().isPresent()) {
      Trial filled = Trial.of(filling, bytes, kind, stored);
      if (!best.covers(filled) && filled.covers(best)) {
        best = filled;
      } else if (best.hasEmptied() && filled.failure != null) {
        throw filled.failure;
      } else if (best.hasEmptied() && !best.covers(filled)) {
        throw new Refusal(
            "%s can't be read whole: give %s setters"
                .formatted(kind.getSimpleName(), olderNamesIn(bytes)));
      }
    }
    for (Trial other : List.of(ours, theirs)) {
      // The best may only have succeeded by skipping the field that the other can't read.
      if (other.failure != null && best.lost().anyMatch(Fact::isName)) {
        throw other.failure;
      }
      if (!best.covers(other)) {
        throw new Refusal(
            "%s has Jackson 2's names %s beside Jackson 3's: add an upcaster that gives one kind"
                .formatted(kind.getSimpleName(), olderNamesIn(bytes)));
      }
    }
    return best.json;
  }

  /** Says that JSON has a path, or a value or a size there. A path has no index: sets reorder. */
  private record Fact(String path, Object value) {
    private static final Object ANY = new Object();

    private record Size(int items) {}

    static Set<Fact> allOf(Object plain) {
      var facts = new HashSet<Fact>();
      collect("", plain, facts);
      return facts;
    }

    boolean isName() {
      return value == ANY;
    }

    boolean isEmpty() {
      return Renamings.isDefault(value) || List.of().equals(value) || Map.of().equals(value);
    }

    Fact name() {
      return new Fact(path, ANY);
    }

    private static void collect(String path, Object plain, Set<Fact> facts) {
      facts.add(new Fact(path, ANY));
      switch (plain) {
        case Map<?, ?> map when map.containsKey(Forms.SEALED) -> {}
        case Map<?, ?> map when !map.isEmpty() ->
            map.forEach((name, item) -> collect(path + "." + name, item, facts));
        case List<?> items when !items.isEmpty() -> {
          facts.add(new Fact(path, new Size(items.size())));
          items.forEach(item -> collect(path + "[]", item, facts));
        }
        case null, default -> facts.add(new Fact(path, plain));
      }
    }
  }

  /** Has the stored facts, and those that come back through a mapper: none if it fails. */
  private record Trial(Json json, Set<Fact> stored, Set<Fact> back, RuntimeException failure) {
    static Trial of(Json json, byte[] bytes, Class<?> kind, Set<Fact> stored) {
      try {
        Object value = json.read(bytes, kind);
        Set<Fact> back = Fact.allOf(new Readings().during(() -> PersonalJson.review(json, value)));
        return new Trial(json, stored, back, null);
      } catch (RuntimeException e) {
        return new Trial(json, stored, Set.of(), e);
      }
    }

    boolean covers(Trial other) {
      return lost().noneMatch(other.back::contains);
    }

    Stream<Fact> lost() {
      return stored.stream().filter(fact -> !back.contains(fact));
    }

    long addedNames() {
      return back.stream().filter(fact -> fact.isName() && !stored.contains(fact)).count();
    }

    /** Tells whether a stored value has come back as null, 0, false or an empty collection. */
    boolean hasEmptied() {
      return back.stream()
          .anyMatch(
              fact -> fact.isEmpty() && !stored.contains(fact) && stored.contains(fact.name()));
    }
  }

  /** Notes the older names of each class that the current mapper meets, and changes nothing. */
  private static final class Survey extends ValueDeserializerModifier {
    private static final long serialVersionUID = 1;

    private final DeserializationConfig filling;
    private final KeySetView<String, ?> olderNames;

    Survey(DeserializationConfig filling, KeySetView<String, ?> olderNames) {
      this.filling = filling;
      this.olderNames = olderNames;
    }

    @Override
    public BeanDeserializerBuilder updateBuilder(
        DeserializationConfig config, BeanDescription.Supplier bean, BeanDeserializerBuilder ours) {
      if (ours.getBuildMethod() != null) {
        ours.getProperties().forEachRemaining(it -> note(OlderNames.of(it.getName()), ours));
      } else if (!bean.getType().isRecordType()) {
        try {
          settableNamesOf(bean.getType()).forEach(name -> note(name, ours));
        } catch (IllegalArgumentException _) {
          return ours; // its older names conflict, so Jackson 2 can't have written it
        }
      }
      return ours;
    }

    private void note(String name, BeanDeserializerBuilder ours) {
      if (!ours.hasProperty(PropertyName.construct(name))) {
        olderNames.add(name);
      }
    }

    private List<String> settableNamesOf(JavaType type) {
      var classes = filling.classIntrospectorInstance();
      var members = classes.introspectClassAnnotations(type);
      boolean hasCollection =
          StreamSupport.stream(members.fields().spliterator(), false)
              .anyMatch(field -> isCollection(field.getRawType()));
      return classes.introspectForDeserialization(type, members).findProperties().stream()
          .filter(it ->
              it.getMutator() != null || (hasCollection && isCollection(it.getRawPrimaryType())))
          .map(BeanPropertyDefinition::getName)
          .toList();
    }

    private static boolean isCollection(Class<?> kind) {
      return Collection.class.isAssignableFrom(kind) || Map.class.isAssignableFrom(kind);
    }
  }
}

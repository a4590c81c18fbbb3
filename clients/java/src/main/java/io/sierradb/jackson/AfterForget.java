package io.sierradb.jackson;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.sierradb.internal.Forms;
import io.sierradb.internal.Forms.Form;
import io.sierradb.internal.Readings;
import io.sierradb.internal.Refusal;
import java.util.List;

/**
 * Reads a new event as it will be after {@code forget}, which must take only its personal values.
 * It tries all subjects together, and then the first few alone, since one subject's value may refer
 * to another's. The event is written in the schema version {@code version}.
 */
record AfterForget(Json json, Schema<?> schema, int version) {
  private static final int SINGLE_SUBJECTS_MAX = 4;
  private static final byte[] NULL = "null".getBytes(UTF_8);

  void check(byte[] bytes) {
    Forms forms = Forms.in(bytes);
    if (!forms.hasOpenValue() || forms.hasNested()) {
      return; // the client refuses nested forms
    }
    List<Form> values = forms.all().stream().filter(Form::hasValue).toList();
    int personals = personalsIn(bytes);
    checkWithout(values, bytes, personals);
    List<String> subjects =
        values.stream().map(Form::subject).distinct().limit(SINGLE_SUBJECTS_MAX).toList();
    if (subjects.size() > 1) {
      for (String subject : subjects) {
        var own = values.stream().filter(form -> form.subject().equals(subject)).toList();
        checkWithout(own, bytes, personals);
      }
    }
  }

  private void checkWithout(List<Form> forgotten, byte[] bytes, int personals) {
    byte[] after = Forms.replace(bytes, forgotten, form -> Forms.open(form.subject(), NULL));
    if (personalsIn(after) < personals) {
      throw new Refusal(
          schema.writtenType()
              + " would lose items after forget, as when a Set's items become equal: use a List,"
              + " and keep each forgotten Personal");
    }
  }

  /** Decodes the event, and counts its Personals by writing it again. */
  private int personalsIn(byte[] bytes) {
    var readings = new Readings();
    try {
      byte[] newest = schema.upcast(bytes, version);
      if (version < schema.newest()) {
        newest = new StoredFields(json, bytes).enforceOn(newest);
      }
      Object event = json.read(newest, schema.kind());
      readings.during(() -> json.write(event));
    } catch (RuntimeException e) {
      String path = schema.writtenType() + json.problemOf(e).path();
      throw new Refusal(
          PersonalJson.refusalOf(path, "couldn't be read after forget", e).getMessage()
              + ": let constructors and upcasters accept a null value, and share no object id"
              + " (@JsonIdentityInfo) between personal fields");
    }
    return readings.forms();
  }
}

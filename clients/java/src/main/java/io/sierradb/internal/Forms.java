package io.sierradb.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.sierradb.internal.JsonScanner.Member;
import java.io.ByteArrayOutputStream;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.function.Function;

/**
 * The personal fields in a payload's bytes. A codec writes and reads the open form, {@code
 * {"$personal":"SUBJECT","value":...}}, where null means forgotten. The store has the sealed form,
 * {@code {"$sealed":"SUBJECT:BOX"}}. Any other use of those two names is stray. A payload that
 * isn't UTF-8 JSON has neither forms nor stray names.
 */
public final class Forms {
  /**
   * A form lies between {@code start} and {@code end}. A sealed one has a box. An open one has the
   * member {@code value}, unless that is null.
   */
  public record Form(String subject, int start, int end, String box, Member value) {
    public boolean isSealed() {
      return box != null;
    }

    public boolean hasValue() {
      return value != null;
    }

    public byte[] valueIn(byte[] payload) {
      return Arrays.copyOfRange(payload, value.valueStart(), value.end());
    }
  }

  /** The payload that the client gives to a codec, and how many forms it has. */
  public record Opened(byte[] payload, int forms) {}

  public static final String OPEN = "$personal";
  public static final String VALUE = "value";
  public static final String SEALED = "$sealed";

  /** Is bound while a codec decodes an event whose metadata has {@code sealed_version}. */
  public static final ScopedValue<Opened> OF_SEALED_EVENT = ScopedValue.newInstance();

  private static final byte[][] NAMES = {OPEN.getBytes(UTF_8), SEALED.getBytes(UTF_8)};
  private static final int SUBJECT_LENGTH_MAX = 128;

  private final byte[] payload;
  private final List<Form> all = new ArrayList<>();
  private final List<Form> boxes = new ArrayList<>();
  private boolean hasOpenValue;
  private boolean hasStrayName;
  private boolean hasNested;

  private Forms(byte[] payload) {
    this.payload = payload;
  }

  public static Forms in(byte[] payload) {
    var forms = new Forms(payload);
    return JsonScanner.scan(payload, forms::visit) ? forms : new Forms(payload);
  }

  /** Returns false for most payloads without a reserved name, much faster than {@link #in}. */
  public static boolean mayBeIn(byte[] payload) {
    return JsonScanner.mayHaveName(payload, NAMES);
  }

  /** Counts a payload's forms. The payload that the client has just opened needs no scan. */
  public static int countIn(byte[] payload) {
    if (OF_SEALED_EVENT.isBound() && OF_SEALED_EVENT.get().payload == payload) {
      return OF_SEALED_EVENT.get().forms;
    }
    return mayBeIn(payload) ? in(payload).all.size() : 0;
  }

  /** Tells whether the JSON has a form, or a stray name. */
  public static boolean hasReservedName(byte[] json) {
    if (!mayBeIn(json)) {
      return false;
    }
    Forms found = in(json);
    return found.hasStrayName || !found.all.isEmpty();
  }

  /** Tells whether a box's content is a value: JSON that is not null, and has no reserved name. */
  public static boolean isValue(byte[] json) {
    int first = 0;
    while (first < json.length && json[first] <= ' ') {
      first++;
    }
    return JsonScanner.isJson(json) && json[first] != 'n' && !hasReservedName(json);
  }

  public static boolean isSubject(String text) {
    for (int at = 0; at < text.length(); at++) {
      char next = text.charAt(at);
      if (!(next < 0x80 && Character.isLetterOrDigit(next)) && "_.-{}".indexOf(next) < 0) {
        return false;
      }
    }
    return !text.isEmpty() && text.length() <= SUBJECT_LENGTH_MAX;
  }

  /** Returns the text that stands for a personal field when it is printed. */
  public static String printed(String subject) {
    return "Personal[" + subject + "]";
  }

  public static byte[] open(String subject, byte[] value) {
    byte[] head = ("{\"$personal\":\"" + subject + "\",\"value\":").getBytes(UTF_8);
    byte[] form = Arrays.copyOf(head, head.length + value.length + 1);
    System.arraycopy(value, 0, form, head.length, value.length);
    form[form.length - 1] = '}';
    return form;
  }

  public static byte[] sealed(String subject, String box) {
    return ("{\"$sealed\":\"" + subject + ":" + box + "\"}").getBytes(UTF_8);
  }

  /** Replaces these forms, which are in order and not nested, and keeps all other bytes. */
  public static byte[] replace(byte[] payload, List<Form> forms, Function<Form, byte[]> change) {
    var changed = new ByteArrayOutputStream(payload.length);
    int copied = 0;
    for (Form form : forms) {
      changed.write(payload, copied, form.start - copied);
      changed.writeBytes(change.apply(form));
      copied = form.end;
    }
    changed.write(payload, copied, payload.length - copied);
    return changed.toByteArray();
  }

  /** Returns the forms in the order in which they end. */
  public List<Form> all() {
    return all;
  }

  /** Returns the sealed ones among them. */
  public List<Form> boxes() {
    return boxes;
  }

  public boolean hasOpenValue() {
    return hasOpenValue;
  }

  public boolean hasStrayName() {
    return hasStrayName;
  }

  public boolean hasNested() {
    return hasNested;
  }

  private void visit(int start, int end, List<Member> members) {
    for (Member member : members) {
      if (member.name().equals(OPEN) || member.name().equals(SEALED)) {
        Optional<Form> form =
            member.text(payload).map(text -> formOf(start, end, members, member, text));
        hasStrayName |= form.isEmpty();
        form.ifPresent(this::add);
        return;
      }
    }
  }

  /** Returns null unless the object, whose member {@code mark} has this text, is a form. */
  private Form formOf(int start, int end, List<Member> members, Member mark, String text) {
    if (mark.name().equals(SEALED)) {
      int colon = text.indexOf(':');
      String subject = text.substring(0, Math.max(colon, 0));
      return members.size() == 1 && isSubject(subject)
          ? new Form(subject, start, end, text.substring(colon + 1), null)
          : null;
    }
    if (members.size() != 2 || !isSubject(text)) {
      return null;
    }
    Member value = members.get(1 - members.indexOf(mark));
    return value.name().equals(VALUE)
        ? new Form(text, start, end, null, value.isNull(payload) ? null : value)
        : null;
  }

  private void add(Form form) {
    hasNested |= !all.isEmpty() && all.get(all.size() - 1).start > form.start;
    hasOpenValue |= form.hasValue();
    all.add(form);
    if (form.isSealed()) {
      boxes.add(form);
    }
  }
}

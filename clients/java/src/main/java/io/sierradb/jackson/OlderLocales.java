package io.sierradb.jackson;

import io.sierradb.internal.Refusal;
import java.util.Locale;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import tools.jackson.core.JsonParser;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.DeserializationConfig;
import tools.jackson.databind.DeserializationContext;
import tools.jackson.databind.JavaType;
import tools.jackson.databind.KeyDeserializer;
import tools.jackson.databind.ValueDeserializer;
import tools.jackson.databind.deser.ValueDeserializerModifier;
import tools.jackson.databind.deser.std.DelegatingDeserializer;

/**
 * Reads a Locale that Jackson 2 has stored with a script or an extension, as in "zh_TW_#Hant".
 * Jackson 3 takes those for a part of the variant.
 */
final class OlderLocales extends ValueDeserializerModifier {
  private static final long serialVersionUID = 1;
  private static final Pattern VARIANT =
      Pattern.compile("(?<variant>.*?)_?#(?<script>[A-Z][a-z]{3})?[_-]?(?<extensions>.*)");

  @Override
  public ValueDeserializer<?> modifyDeserializer(
      DeserializationConfig config, BeanDescription.Supplier bean, ValueDeserializer<?> plain) {
    return bean.getBeanClass() == Locale.class ? new Reader(plain) : plain;
  }

  @Override
  public KeyDeserializer modifyKeyDeserializer(
      DeserializationConfig config, JavaType type, KeyDeserializer plain) {
    return type.hasRawClass(Locale.class) ? new KeyReader(plain) : plain;
  }

  private static Object mend(Object value) {
    if (!(value instanceof Locale read)) {
      return value;
    }
    Matcher parts = VARIANT.matcher(read.getVariant());
    if (!parts.matches()) {
      return read;
    }
    Locale locale = Locale.of(read.getLanguage(), read.getCountry(), parts.group("variant"));
    if (!locale.hasExtensions()) { // ja_JP_JP and th_TH_TH imply theirs
      var base = new Locale.Builder().setLocale(locale).setScript(parts.group("script")).build();
      locale = Locale.forLanguageTag(base.toLanguageTag() + "-" + parts.group("extensions"));
    }
    if (!locale.toString().equals(read.toString())) {
      throw new Refusal("a Locale has a malformed script or extension: add an upcaster");
    }
    return locale;
  }

  private static final class Reader extends DelegatingDeserializer {
    Reader(ValueDeserializer<?> plain) {
      super(plain);
    }

    @Override
    protected ValueDeserializer<?> newDelegatingInstance(ValueDeserializer<?> plain) {
      return new Reader(plain);
    }

    @Override
    public Object deserialize(JsonParser in, DeserializationContext context) {
      return mend(super.deserialize(in, context));
    }
  }

  private static final class KeyReader extends KeyDeserializer {
    private final KeyDeserializer plain;

    KeyReader(KeyDeserializer plain) {
      this.plain = plain;
    }

    @Override
    public Object deserializeKey(String key, DeserializationContext context) {
      return mend(plain.deserializeKey(key, context));
    }
  }
}

package io.sierradb.jackson;

import com.fasterxml.jackson.annotation.JsonFormat;
import io.sierradb.Personal;
import io.sierradb.internal.Forms;
import io.sierradb.internal.Refusal;
import tools.jackson.core.JacksonException;
import tools.jackson.core.JsonGenerator;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.DeserializationConfig;
import tools.jackson.databind.DeserializationContext;
import tools.jackson.databind.JavaType;
import tools.jackson.databind.SerializationConfig;
import tools.jackson.databind.SerializationContext;
import tools.jackson.databind.ValueDeserializer;
import tools.jackson.databind.ValueSerializer;
import tools.jackson.databind.deser.Deserializers;
import tools.jackson.databind.deser.std.StdScalarDeserializer;
import tools.jackson.databind.module.SimpleModule;
import tools.jackson.databind.ser.Serializers;
import tools.jackson.databind.ser.std.StdScalarSerializer;
import tools.jackson.databind.util.NameTransformer;

/**
 * Makes Jackson write and read a Personal as its open form. To Jackson it is a scalar, so a type id
 * goes around the form. The path of an error within a value has the name {@code $personal} before
 * that part.
 */
final class PersonalModule extends SimpleModule {
  private static final long serialVersionUID = 1;

  @Override
  public void setupModule(SetupContext context) {
    context.addSerializers(new Writers());
    context.addDeserializers(new Readers());
  }

  private static final class Writers extends Serializers.Base {
    @Override
    public ValueSerializer<?> findSerializer(
        SerializationConfig config,
        JavaType type,
        BeanDescription.Supplier bean,
        JsonFormat.Value format) {
      return type.hasRawClass(Personal.class) ? new Writer(type.containedTypeOrUnknown(0)) : null;
    }
  }

  private static final class Readers extends Deserializers.Base {
    @Override
    public ValueDeserializer<?> findBeanDeserializer(
        JavaType type, DeserializationConfig config, BeanDescription.Supplier bean) {
      return type.hasRawClass(Personal.class) ? new Reader(type.containedTypeOrUnknown(0)) : null;
    }

    @Override
    public boolean hasDeserializerFor(DeserializationConfig config, Class<?> kind) {
      return kind == Personal.class;
    }
  }

  private static final class Writer extends StdScalarSerializer<Personal<?>> {
    private final JavaType declared;

    Writer(JavaType declared) {
      super(Personal.class, false);
      this.declared = declared;
    }

    @Override
    public void serialize(Personal<?> field, JsonGenerator out, SerializationContext context) {
      Object value = PersonalJson.valueOf(field);
      out.writeStartObject();
      out.writeStringProperty(Forms.OPEN, field.subject());
      if (PersonalJson.isInReview()) {
        out.writeBooleanProperty(PersonalJson.TYPED, true);
      }
      out.writeName(Forms.VALUE);
      try {
        write(value, out, context);
      } catch (JacksonException e) {
        e.prependPath(Personal.class, Forms.OPEN);
        throw e;
      }
      out.writeEndObject();
    }

    @Override
    public ValueSerializer<Personal<?>> unwrappingSerializer(NameTransformer names) {
      throw new Refusal("a Personal can't be unwrapped: remove its @JsonUnwrapped");
    }

    private void write(Object value, JsonGenerator out, SerializationContext context) {
      if (value == null) {
        out.writeNull();
        return;
      }
      JavaType actual = context.constructSpecializedType(declared, value.getClass());
      var writer = context.findContentValueSerializer(actual, null);
      var typeWriter = context.findTypeSerializer(declared);
      if (typeWriter == null) {
        writer.serialize(value, out, context);
      } else {
        writer.serializeWithType(value, out, context, typeWriter);
      }
    }
  }

  private static final class Reader extends StdScalarDeserializer<Personal<?>> {
    private final JavaType declared;

    Reader(JavaType declared) {
      super(Personal.class);
      this.declared = declared;
    }

    @Override
    public Personal<?> deserialize(JsonParser in, DeserializationContext context) {
      var members = new PersonalJson.Members();
      JsonToken token = in.isExpectedStartObjectToken() ? in.nextToken() : in.currentToken();
      for (; token == JsonToken.PROPERTY_NAME; token = in.nextToken()) {
        String name = in.currentName();
        boolean isNull = in.nextToken() == JsonToken.VALUE_NULL;
        if (name.equals(Forms.VALUE)) {
          members.addValue(isNull ? null : read(in, context), isNull);
        } else {
          members.addText(name, in.hasToken(JsonToken.VALUE_STRING) ? in.getString() : null);
          in.skipChildren();
        }
      }
      return members.toPersonal();
    }

    private Object read(JsonParser in, DeserializationContext context) {
      try {
        return context.readValue(in, declared);
      } catch (JacksonException e) {
        e.prependPath(Personal.class, Forms.OPEN);
        throw e;
      }
    }
  }
}

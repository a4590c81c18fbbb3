package io.sierradb.jackson;

import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.deser.Deserializers;
import com.fasterxml.jackson.databind.deser.std.StdScalarDeserializer;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.ser.Serializers;
import com.fasterxml.jackson.databind.ser.std.StdScalarSerializer;
import com.fasterxml.jackson.databind.util.NameTransformer;
import io.sierradb.Personal;
import io.sierradb.internal.Forms;
import io.sierradb.internal.Refusal;
import java.io.IOException;

/**
 * Makes Jackson 2 write and read a Personal as its open form. To Jackson it is a scalar, so a type
 * id goes around the form. The path of an error within a value has the name {@code $personal}
 * before that part.
 */
final class PersonalModule2 extends SimpleModule {
  private static final long serialVersionUID = 1;

  @Override
  public void setupModule(SetupContext context) {
    context.addSerializers(new Writers());
    context.addDeserializers(new Readers());
  }

  private static final class Writers extends Serializers.Base {
    @Override
    public JsonSerializer<?> findSerializer(
        SerializationConfig config, JavaType type, BeanDescription bean) {
      return type.hasRawClass(Personal.class) ? new Writer(type.containedTypeOrUnknown(0)) : null;
    }
  }

  private static final class Readers extends Deserializers.Base {
    @Override
    public JsonDeserializer<?> findBeanDeserializer(
        JavaType type, DeserializationConfig config, BeanDescription bean) {
      return type.hasRawClass(Personal.class) ? new Reader(type.containedTypeOrUnknown(0)) : null;
    }
  }

  private static final class Writer extends StdScalarSerializer<Personal<?>> {
    private static final long serialVersionUID = 1;

    private final JavaType declared;

    Writer(JavaType declared) {
      super(Personal.class, false);
      this.declared = declared;
    }

    @Override
    public void serialize(Personal<?> field, JsonGenerator out, SerializerProvider context)
        throws IOException {
      Object value = PersonalJson.valueOf(field);
      out.writeStartObject();
      out.writeStringField(Forms.OPEN, field.subject());
      if (PersonalJson.isInReview()) {
        out.writeBooleanField(PersonalJson.TYPED, true);
      }
      out.writeFieldName(Forms.VALUE);
      try {
        write(value, out, context);
      } catch (JsonMappingException e) {
        e.prependPath(Personal.class, Forms.OPEN);
        throw e;
      }
      out.writeEndObject();
    }

    @Override
    public JsonSerializer<Personal<?>> unwrappingSerializer(NameTransformer names) {
      throw new Refusal("a Personal can't be unwrapped: remove its @JsonUnwrapped");
    }

    private void write(Object value, JsonGenerator out, SerializerProvider context)
        throws IOException {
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
    private static final long serialVersionUID = 1;

    private final JavaType declared;

    Reader(JavaType declared) {
      super(Personal.class);
      this.declared = declared;
    }

    @Override
    public Personal<?> deserialize(JsonParser in, DeserializationContext context)
        throws IOException {
      var members = new PersonalJson.Members();
      JsonToken token = in.isExpectedStartObjectToken() ? in.nextToken() : in.currentToken();
      for (; token == JsonToken.FIELD_NAME; token = in.nextToken()) {
        String name = in.currentName();
        boolean isNull = in.nextToken() == JsonToken.VALUE_NULL;
        if (name.equals(Forms.VALUE)) {
          members.addValue(isNull ? null : read(in, context), isNull);
        } else {
          members.addText(name, in.hasToken(JsonToken.VALUE_STRING) ? in.getText() : null);
          in.skipChildren();
        }
      }
      return members.toPersonal();
    }

    private Object read(JsonParser in, DeserializationContext context) throws IOException {
      try {
        return context.readValue(in, declared);
      } catch (JsonMappingException e) {
        e.prependPath(Personal.class, Forms.OPEN);
        throw e;
      }
    }
  }
}

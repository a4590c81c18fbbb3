package io.sierradb.suite;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.PropertyNamingStrategies.SnakeCaseStrategy;
import com.fasterxml.jackson.databind.annotation.JsonNaming;
import com.fasterxml.jackson.databind.annotation.JsonSerialize;
import com.fasterxml.jackson.databind.ser.std.ToStringSerializer;
import io.sierradb.Payload;
import io.sierradb.jackson.JsonCodec;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import tools.jackson.databind.PropertyNamingStrategies;

/** Shows that an annotation of Jackson 2 is refused, where it would be ignored in silence. */
final class IgnoredAnnotationsTest {
  sealed interface Shop {}

  @JsonNaming(SnakeCaseStrategy.class)
  record Named(int orderId) implements Shop {}

  record Line(@JsonSerialize(using = ToStringSerializer.class) long id) {}

  record Nested(List<Line> lines) implements Shop {}

  @JsonNaming(SnakeCaseStrategy.class)
  @tools.jackson.databind.annotation.JsonNaming(PropertyNamingStrategies.SnakeCaseStrategy.class)
  record Both(int orderId) implements Shop {}

  private final JsonCodec<Shop> codec = JsonCodec.of(Shop.class);

  @Test
  void anIgnoredAnnotationIsRefused() {
    assertNames("JsonNaming", () -> codec.encode(new Named(1)));
    assertNames("JsonSerialize", () -> codec.encode(new Nested(List.of(new Line(1)))));
    var stored = new Payload("Named", "{\"order_id\":1}".getBytes(UTF_8));
    assertNames("JsonNaming", () -> codec.decode(stored));
  }

  @Test
  void aClassMayHaveTheAnnotationsOfBothVersions() {
    assertEquals("{\"order_id\":1}", new String(codec.encode(new Both(1)).bytes(), UTF_8));
  }

  private static void assertNames(String annotation, Executable call) {
    String message = assertThrows(RuntimeException.class, call).getMessage();
    assertTrue(message.contains("use @tools.jackson.databind.annotation." + annotation), message);
  }
}

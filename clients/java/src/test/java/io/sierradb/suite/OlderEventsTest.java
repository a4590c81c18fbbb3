package io.sierradb.suite;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonAnyGetter;
import com.fasterxml.jackson.annotation.JsonAnySetter;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import io.sierradb.Payload;
import io.sierradb.Personal;
import io.sierradb.jackson.JsonCodec;
import java.time.Month;
import java.time.Year;
import java.util.ArrayList;
import java.util.Date;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.TreeMap;
import org.junit.jupiter.api.Test;
import tools.jackson.databind.annotation.JsonDeserialize;
import tools.jackson.databind.json.JsonMapper;

/**
 * Shows that what release 0.2.0 stored is read rightly or refused. It wrote the constants: those
 * that end in 2 by Jackson 2.19, and those that end in 3 by Jackson 3.
 */
final class OlderEventsTest {
  private static final String POINT_2 = "{'point':{'xPos':9}}";
  private static final String LINK_2 = "{'link':{'url':'mine'}}";
  private static final String LINK_3 = "{'link':{'URL':'mine'}}";
  private static final String USER_2 = "{'user':{'email':'a@b'}}";
  private static final String USER_3 = "{'user':{'eMail':'a@b'}}";
  private static final String VALUES_2 =
      "{'at':'1970-01-01T00:00:00.001+00:00','month':'MARCH','year':'2026','locale':'en_GB',"
          + "'text':'\\uD83D\\uDE00'}";
  private static final String VALUES_3 =
      "{'at':'1970-01-01T00:00:00.001Z','month':3,'year':2026,'locale':'en-GB','text':'😀'}";
  // The application's own mapper wrote these.
  private static final String CART_2 = "{'cart':{'items':['tea'],'notes':['hot']}}";
  private static final String COLOUR_2 = "{'colour':'RED'}";

  static final class Point {
    private int x;

    public int getxPos() {
      return x;
    }

    public void setxPos(int x) {
      this.x = x;
    }
  }

  static class Link {
    private String url = "none";

    public String getURL() {
      return url;
    }

    public void setURL(String url) {
      this.url = url;
    }
  }

  @JsonIgnoreProperties(ignoreUnknown = true)
  static final class LenientLink extends Link {}

  static final class OpenLink extends Link {
    @JsonAnyGetter @JsonAnySetter final Map<String, Object> others = new TreeMap<>();
  }

  static final class User<T> {
    private T eMail;

    public T getEMail() {
      return eMail;
    }

    public void setEMail(T eMail) {
      this.eMail = eMail;
    }
  }

  static final class Cart<T> {
    private final List<T> items = new ArrayList<>();
    private final List<String> remarks = new ArrayList<>();

    public List<T> getItems() {
      return items;
    }

    public List<String> getNotes() {
      return remarks;
    }
  }

  static final class Order extends Link {
    public List<String> lines = new ArrayList<>();

    public List<String> getView() {
      return lines;
    }
  }

  @JsonDeserialize(builder = Page.Builder.class)
  static final class Page extends Link {
    static final class Builder {
      private final Page page = new Page();

      public Builder withURL(String url) {
        page.setURL(url);
        return this;
      }

      public Page build() {
        return page;
      }
    }
  }

  /** Is what Lombok makes for a value with a forced constructor without arguments. */
  static final class Frozen<T> {
    private final T colour;

    Frozen() {
      colour = null;
    }

    public T getColour() {
      return colour;
    }
  }

  enum Colour {
    RED;

    @Override
    public String toString() {
      return "red";
    }
  }

  sealed interface Shop {}

  record Moved(Point point) implements Shop {}

  record Linked(Link link) implements Shop {}

  record Lenient(LenientLink link) implements Shop {}

  record Open(OpenLink link) implements Shop {}

  record Built(Page link) implements Shop {}

  record Kept(Frozen<String> text, Frozen<Colour> constant) implements Shop {}

  record Joined(User<String> user) implements Shop {}

  record Private(User<Personal<String>> user) implements Shop {}

  record Untyped(User<Object> user) implements Shop {}

  record Both(Link link, User<Integer> user) implements Shop {}

  record Filled(Cart<String> cart) implements Shop {}

  record Mixed(Cart<Colour> cart) implements Shop {}

  record Ordered(Order order) implements Shop {}

  record Painted(Colour colour) implements Shop {}

  record Noted(Date at, Month month, Year year, Locale locale, String text) implements Shop {}

  record Spoken(Locale locale, Map<Locale, Integer> counts) implements Shop {}

  private JsonCodec<Shop> codec = JsonCodec.of(Shop.class);

  @Test
  void readsBothSpellings() {
    assertEquals(9, read(Moved.class, POINT_2).point().getxPos());
    for (String json : List.of(LINK_3, LINK_2)) {
      assertEquals("mine", read(Linked.class, json).link().getURL());
      assertEquals("mine", read(Lenient.class, json).link().getURL());
      assertEquals("mine", read(Built.class, json).link().getURL());
      assertEquals("mine", read(Open.class, json).link().getURL());
    }
    for (String json : List.of(USER_2, USER_3)) {
      assertEquals("a@b", read(Joined.class, json).user().getEMail());
    }
  }

  @Test
  void readsBothFormsOfValues() {
    var noted = new Noted(new Date(1), Month.MARCH, Year.of(2026), Locale.UK, "😀");
    assertEquals(noted, read(Noted.class, VALUES_2));
    assertEquals(noted, read(Noted.class, VALUES_3));
    assertEquals(VALUES_3, written(noted));
    Map.of(
            "zh_TW_#Hant", "zh-Hant-TW",
            "sr__#Latn", "sr-Latn",
            "de_DE_#u-co-phonebk", "de-DE-u-co-phonebk",
            "zh_TW_#Hant_x-java", "zh-Hant-TW-x-java",
            "ca_ES_valencia_#Latn", "ca-Latn-ES-valencia",
            "ja_JP_JP_#u-ca-japanese", "ja-JP-u-ca-japanese-x-lvariant-JP")
        .forEach((stored, tag) -> {
          Locale locale = Locale.forLanguageTag(tag);
          String json = "{'locale':'%s','counts':{'%<s':1}}".formatted(stored);
          assertEquals(new Spoken(locale, Map.of(locale, 1)), read(Spoken.class, json));
        });
  }

  @Test
  void writesAsJackson3Did() {
    assertEquals(LINK_3, written(read(Linked.class, LINK_2)));
    assertEquals(USER_3, written(read(Joined.class, USER_2)));
    for (Shop event : List.of(read(Moved.class, POINT_2), read(Filled.class, CART_2))) {
      assertThrows(IllegalArgumentException.class, () -> codec.encode(event));
    }
  }

  @Test
  void fillsPropertiesWithoutSetters() {
    for (var each : List.of(codec, JsonCodec.of(Shop.class, new JsonMapper()))) {
      codec = each;
      Cart<String> cart = read(Filled.class, CART_2).cart();
      assertEquals(List.of("tea"), cart.getItems());
      assertEquals(List.of("hot"), cart.getNotes());
      assertEquals("RED", read(Kept.class, "{'text':" + COLOUR_2 + "}").text().getColour());
    }
  }

  @Test
  void doesNotFillAViewTwice() {
    String json = "{'order':{'url':'mine','lines':['tea'],'view':['tea'],'removed':1}}";
    Order order = read(Ordered.class, json).order();
    assertEquals("mine", order.getURL());
    assertEquals(List.of("tea"), order.lines);
  }

  @Test
  void refusesWhatNoMapperReadsWhole() {
    assertRefused("Painted.colour", Painted.class, COLOUR_2);
    assertRefused("Kept.constant.colour", Kept.class, "{'constant':" + COLOUR_2 + "}");
    assertRefused("Mixed.cart.items", Mixed.class, "{'cart':{'items':['RED'],'notes':[]}}");
    assertRefused("[url]", Both.class, "{'link':{'url':'mine'},'user':{'eMail':1}}");
    assertRefused("email", Both.class, "{'link':null,'user':{'email':'x'}}");
    assertRefused("eMail", Both.class, "{'link':{'url':'mine'},'user':{'eMail':'x'}}");
  }

  @Test
  void stillFindsRenamedFields() {
    assertRefused("lacks [xPos]", Moved.class, "{'point':{'x':9}}");
    assertRefused("lacks [eMail]", Joined.class, "{'user':{'address':'a@b'}}");
    assertRefused("lacks [user]", Both.class, "{'link':{'url':'mine'},'member':{}}");
    assertEquals(null, read(Joined.class, "{'user':{'email':null,'newer':1}}").user().getEMail());
  }

  /** An upcaster makes the codec heed forms, as a sealed event does. */
  @Test
  void stillProtectsPersonalFields() {
    codec =
        codec
            .withUpcaster(Private.class, 1, json -> json)
            .withUpcaster(Untyped.class, 1, json -> json);
    String json = "{'user':{'email':{'$personal':'ann','value':'a@b'}}}";
    assertEquals("a@b", read(Private.class, json).user().getEMail().value());
    assertRefused("user.email is a personal field", Untyped.class, json);
    assertRefused("a Personal meets a plain value", Private.class, USER_2);
  }

  private <T extends Shop> T read(Class<T> kind, String json) {
    byte[] bytes = json.replace('\'', '"').getBytes(UTF_8);
    return kind.cast(codec.decode(new Payload(kind.getSimpleName(), bytes)).orElseThrow());
  }

  private String written(Shop event) {
    return codec.encode(event).text().replace('"', '\'');
  }

  private void assertRefused(String part, Class<? extends Shop> kind, String json) {
    String message = assertThrows(RuntimeException.class, () -> read(kind, json)).getMessage();
    assertTrue(message.contains(part), message);
    assertFalse(message.contains("a@b"), message);
  }
}

package io.sierradb.suite;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.sierradb.Client;
import io.sierradb.Event;
import io.sierradb.Personal;
import io.sierradb.jackson.JsonCodec;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.HexFormat;

/**
 * Replays events for tests/bench/personal. Its arguments are a URL and a secret in hex. For each
 * line "TYPE KEY" of its input, it reads that key, and prints the seconds and a checksum.
 */
public final class PersonalBench {
  record Address(String name, String street, String city) {}

  sealed interface Order {
    int cents();

    Address address();
  }

  record Plain(int cents, Address to) implements Order {
    @Override
    public Address address() {
      return to;
    }
  }

  record Sealed(int cents, Personal<Address> to) implements Order {
    @Override
    public Address address() {
      return to.value();
    }
  }

  private PersonalBench() {}

  public static void main(String[] args) throws IOException {
    var codec = JsonCodec.of(Order.class);
    try (var plain = Client.builder(args[0]).build(codec);
        var sealed =
            Client.builder(args[0]).secrets(HexFormat.of().parseHex(args[1])).build(codec);
        var input = new BufferedReader(new InputStreamReader(System.in, UTF_8))) {
      input
          .lines()
          .map(line -> line.split(" "))
          .forEach(words -> replay(words[0].equals("Sealed") ? sealed : plain, words[1]));
    }
  }

  private static void replay(Client<Order> db, String key) {
    long begun = System.nanoTime();
    long sum = 0;
    for (Event<Order> event : db.read(key)) {
      Order order = event.data().orElseThrow();
      sum += order.cents() + order.address().street().length();
    }
    System.out.println((System.nanoTime() - begun) / 1e9 + " " + sum);
  }
}

package io.sierradb.testing;

import java.io.IOException;
import java.util.Map;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * Runs a {@link TemporaryNode}, an empty server in a temporary folder, for JUnit 5. With
 * {@code @RegisterExtension} on a static field, a class's tests share it. On an instance field,
 * each test has its own.
 */
public final class SierraExtension
    implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback {
  private final Map<String, ?> settings;
  private TemporaryNode node;
  private String owner;

  public SierraExtension() {
    this(Map.of());
  }

  /** Takes configuration keys, such as {@code deletion.within_ms}. */
  public SierraExtension(Map<String, ?> settings) {
    this.settings = Map.copyOf(settings);
  }

  public String url() {
    if (node == null) {
      throw new IllegalStateException(
          "no node runs yet: use @RegisterExtension, and ask in a test or its set-up");
    }
    return node.url();
  }

  @Override
  public void beforeAll(ExtensionContext context) throws IOException, InterruptedException {
    beforeEach(context);
  }

  @Override
  public void beforeEach(ExtensionContext context) throws IOException, InterruptedException {
    if (node == null) {
      node = TemporaryNode.start(settings);
      owner = context.getUniqueId();
    }
  }

  @Override
  public void afterEach(ExtensionContext context) throws IOException {
    if (node != null && context.getUniqueId().equals(owner)) {
      node.close();
      node = null;
    }
  }

  @Override
  public void afterAll(ExtensionContext context) throws IOException {
    afterEach(context);
  }
}

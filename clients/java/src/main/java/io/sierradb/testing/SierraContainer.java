package io.sierradb.testing;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.URLEncoder;
import java.util.Map;
import java.util.UUID;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.wait.strategy.AbstractWaitStrategy;
import org.testcontainers.utility.DockerImageName;

/**
 * Runs an empty node for an application's tests, from an image of the server. It has one shard,
 * allows erasure, has a random password unless the settings give one, and needs Testcontainers.
 */
public final class SierraContainer extends GenericContainer<SierraContainer> {
  private static final int PORT = 9090;

  public SierraContainer() {
    this("sierradb", Map.of());
  }

  /** Takes configuration keys, such as {@code deletion.within_ms}. */
  public SierraContainer(String image, Map<String, ?> settings) {
    super(DockerImageName.parse(image));
    withEnv("SIERRADB_NETWORK_PASSWORD", UUID.randomUUID().toString());
    withEnv(TemporaryNode.variablesOf(settings));
    withExposedPorts(PORT);
    waitingFor(new UntilItAnswers());
  }

  public String url() {
    String password = URLEncoder.encode(getEnvMap().get("SIERRADB_NETWORK_PASSWORD"), UTF_8);
    return "redis://:%s@%s:%s"
        .formatted(password.replace("+", "%20"), getHost(), getMappedPort(PORT));
  }

  private final class UntilItAnswers extends AbstractWaitStrategy {
    @Override
    protected void waitUntilReady() {
      try {
        if (!TemporaryNode.awaitAnswer(url(), () -> !isRunning())) {
          throw new IllegalStateException("The node didn't start: " + getLogs());
        }
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
        throw new IllegalStateException("the thread was interrupted", e);
      }
    }
  }
}

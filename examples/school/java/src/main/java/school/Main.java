package school;

import io.opentelemetry.exporter.otlp.http.trace.OtlpHttpSpanExporter;
import io.opentelemetry.sdk.OpenTelemetrySdk;
import io.opentelemetry.sdk.trace.SdkTracerProvider;
import io.opentelemetry.sdk.trace.export.BatchSpanProcessor;
import io.sierradb.Client;
import io.sierradb.Group;
import io.sierradb.jackson.JsonCodec;
import io.sierradb.opentelemetry.TracingHooks;
import java.util.Base64;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;

/**
 * Starts the school example, a service with wallets and course enrolments on SierraDB. Its workers
 * free a place when the fee is overdue, and forget a student on request. A read model keeps a
 * report in SQL.
 *
 * <p>Without an argument, it runs the workers and the tutorial's tour. With "serve", it runs the
 * workers and the read model until SIGTERM. With "report", it only prints the read model.
 */
@SpringBootApplication
public class Main {
  public static void main(String[] args) throws School.Refused {
    try (var application = SpringApplication.run(Main.class, args)) {
      Report report = application.getBean(Report.class);
      Client<SchoolEvent> db = report.db;
      if (List.of(args).contains("report")) {
        System.out.println(report.text());
        return;
      }
      // Each consumer group gets the events of one type, from all streams.
      var places = new Group("$et-FeeOverdue", "places");
      var worker = db.worker(places, School::freePlace).concurrency(4).start();
      var requests = new Group("$et-ForgetRequested", "privacy");
      var privacy = db.worker(requests, School.forgetStudent(db)).start();
      if (List.of(args).contains("serve")) {
        System.out.println("serving");
        CompletableFuture.anyOf(worker.ended(), privacy.ended(), report.ended()).join();
      } else {
        Tour.run(db, report);
      }
    }
  }

  /**
   * Spring destroys a bean before those that it depends on, so running handlers still have the
   * tracer.
   */
  @Bean(destroyMethod = "shutdown")
  Client<SchoolEvent> db(@Value("${sierradb.url}") String urls, OpenTelemetrySdk tracing) {
    var db =
        Client.builder(urls)
            .secrets(secret())
            .hooks(new TracingHooks(tracing))
            .build(JsonCodec.of(SchoolEvent.class));
    db.ping();
    return db;
  }

  @Bean
  OpenTelemetrySdk tracing(@Value("${otel.exporter.otlp.endpoint:}") String endpoint) {
    var spans = SdkTracerProvider.builder();
    if (!endpoint.isEmpty()) {
      var exporter = OtlpHttpSpanExporter.builder().setEndpoint(endpoint + "/v1/traces").build();
      spans.addSpanProcessor(BatchSpanProcessor.builder(exporter).build());
    }
    return OpenTelemetrySdk.builder().setTracerProvider(spans.build()).build();
  }

  private static byte[] secret() {
    byte[] secret =
        Base64.getMimeDecoder().decode(System.getenv().getOrDefault("SCHOOL_SECRET", ""));
    if (secret.length != 32) {
      throw new IllegalStateException(
          "SCHOOL_SECRET must be 32 bytes in base64:"
              + " export SCHOOL_SECRET=$(head -c 32 /dev/urandom | base64)");
    }
    return secret;
  }
}

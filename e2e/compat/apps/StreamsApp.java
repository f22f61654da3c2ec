import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.Arrays;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StoreQueryParameters;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.HostInfo;
import org.apache.kafka.streams.state.QueryableStoreTypes;

/**
 * Kafka Streams' word count, and a join of two topics by key. The word count needs a repartition
 * topic and a compacted changelog, the join two more changelogs.
 *
 * <p>java StreamsApp.java BOOTSTRAP APPLICATION GUARANTEE STATE_DIR [SETTING=VALUE...]; ends at SIGTERM.
 * With application.server it serves interactive queries there.
 */
public class StreamsApp {
  public static void main(String[] args) throws IOException {
    String app = args[1];
    Properties config = new Properties();
    config.put("bootstrap.servers", args[0]);
    config.put("application.id", app);
    config.put("processing.guarantee", args[2]);
    config.put("state.dir", args[3]);
    config.put("default.key.serde", Serdes.StringSerde.class);
    config.put("default.value.serde", Serdes.StringSerde.class);
    for (String setting : Arrays.copyOfRange(args, 4, args.length)) {
      String[] pair = setting.split("=", 2);
      config.put(pair[0], pair[1]);
    }

    String server = config.getProperty("application.server");
    StreamsBuilder builder = new StreamsBuilder();
    KStream<String, String> lines = builder.stream(app + "-lines");
    lines.flatMapValues(line -> Arrays.asList(line.split(" ")))
        .groupBy((key, word) -> word)
        .count(server == null ? Materialized.with(null, null) : Materialized.as("counts"))
        .toStream()
        .mapValues(count -> Long.toString(count))
        .to(app + "-counts");
    KStream<String, String> left = builder.stream(app + "-left");
    KStream<String, String> right = builder.stream(app + "-right");
    left.join(right, (l, r) -> l + "+" + r, JoinWindows.ofTimeDifferenceWithNoGrace(Duration.ofMinutes(10)))
        .to(app + "-joined");

    KafkaStreams streams = new KafkaStreams(builder.build(), config);
    streams.setStateListener((now, before) -> {
      System.out.println("state " + now);
      if (now == KafkaStreams.State.ERROR) {
        Runtime.getRuntime().halt(1);
      }
    });
    streams.setUncaughtExceptionHandler(problem -> {
      for (Throwable cause = problem; cause != null; cause = cause.getCause()) {
        System.out.println("Exception: " + cause);
      }
      return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
    });
    Runtime.getRuntime().addShutdownHook(new Thread(() -> streams.close(Duration.ofSeconds(30))));
    streams.start();
    if (server != null) {
      serve(streams, HostInfo.buildFromEndpoint(server));
    }
  }

  /** GET /WORD returns the hosts of a word's count, and the count if this instance has it. */
  static void serve(KafkaStreams streams, HostInfo self) throws IOException {
    HttpServer http = HttpServer.create(new InetSocketAddress(self.host(), self.port()), 0);
    http.createContext("/", exchange -> {
      try (exchange) {
        String word = exchange.getRequestURI().getPath().substring(1);
        var hosts = streams.queryMetadataForKey("counts", word, Serdes.String().serializer());
        Object count = !self.equals(hosts.activeHost()) ? null
            : streams.store(StoreQueryParameters.fromNameAndType("counts", QueryableStoreTypes.keyValueStore())).get(word);
        byte[] body = String.format("{\"active\": %s, \"standbys\": %s, \"count\": %s}",
            quoted(hosts.activeHost()), hosts.standbyHosts().stream().map(StreamsApp::quoted).toList(), count).getBytes();
        exchange.sendResponseHeaders(200, body.length);
        exchange.getResponseBody().write(body);
      }
    });
    http.start();
  }

  static String quoted(HostInfo at) {
    return "\"" + at.host() + ":" + at.port() + "\"";
  }
}

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** java Backlog.java BOOTSTRAP TOPIC GROUP RECORDS: accepts them for at most 5 s from the first on, and prints the rate. */
public class Backlog {
  public static void main(String[] args) {
    Map<String, Object> config = Map.of("bootstrap.servers", args[0], "group.id", args[2], "max.poll.records", 10, "share.acquire.mode", "record_limit");
    try (var consumer = new KafkaShareConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
      consumer.subscribe(List.of(args[1]));
      int first = 0;
      while (first == 0) {
        first = consumer.poll(Duration.ofMillis(500)).count();
      }
      long began = System.nanoTime();
      int taken = 0;
      while (first + taken < Integer.parseInt(args[3]) && System.nanoTime() - began < 5e9) {
        taken += consumer.poll(Duration.ofMillis(500)).count();
      }
      System.out.println("records/s " + Math.round(taken * 1e9 / (System.nanoTime() - began)));
    }
  }
}

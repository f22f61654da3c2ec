import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.KafkaMessageListenerContainer;
import org.springframework.kafka.listener.MessageListener;
import org.springframework.kafka.transaction.KafkaTransactionManager;

/**
 * A listener that copies APPLICATION-in to APPLICATION-out, each record in a transaction of
 * Spring's. After it has sent a record whose key ends in 7, it fails once, and Spring rolls back.
 *
 * <p>java SpringApp.java BOOTSTRAP APPLICATION; ends at SIGTERM.
 */
public class SpringApp {
  public static void main(String[] args) {
    String bootstrap = args[0], app = args[1];
    var producers = new DefaultKafkaProducerFactory<>(Map.<String, Object>of("bootstrap.servers", bootstrap), new StringSerializer(), new StringSerializer());
    producers.setTransactionIdPrefix(app + "-");
    var consumers = new DefaultKafkaConsumerFactory<>(
        Map.<String, Object>of("bootstrap.servers", bootstrap, "group.id", app, "auto.offset.reset", "earliest", "isolation.level", "read_committed"),
        new StringDeserializer(), new StringDeserializer());
    var template = new KafkaTemplate<>(producers);

    Set<String> failed = ConcurrentHashMap.newKeySet();
    var properties = new ContainerProperties(app + "-in");
    properties.setKafkaAwareTransactionManager(new KafkaTransactionManager<>(producers));
    properties.setMessageListener((MessageListener<String, String>) record -> {
      template.send(app + "-out", record.key(), record.value()).join();
      if (record.key().endsWith("7") && failed.add(record.key())) {
        throw new IllegalStateException("rolled back on purpose");
      }
    });
    var container = new KafkaMessageListenerContainer<>(consumers, properties);
    Runtime.getRuntime().addShutdownHook(new Thread(() -> {
      container.stop();
      producers.destroy();
    }));
    container.start();
  }
}

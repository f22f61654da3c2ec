import java.util.Map;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.DefaultShareConsumerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.MessageListener;
import org.springframework.kafka.listener.ShareKafkaMessageListenerContainer;

/**
 * Four share consumers that copy APPLICATION-in to APPLICATION-out.
 *
 * <p>java SpringQueue.java BOOTSTRAP APPLICATION; ends at SIGTERM.
 */
public class SpringQueue {
  public static void main(String[] args) {
    String bootstrap = args[0], app = args[1];
    var template = new KafkaTemplate<>(
        new DefaultKafkaProducerFactory<>(Map.<String, Object>of("bootstrap.servers", bootstrap), new StringSerializer(), new StringSerializer()));
    var consumers = new DefaultShareConsumerFactory<String, String>(
        Map.of("bootstrap.servers", bootstrap, "key.deserializer", StringDeserializer.class, "value.deserializer", StringDeserializer.class));
    var properties = new ContainerProperties(app + "-in");
    properties.setGroupId(app);
    properties.setMessageListener((MessageListener<String, String>) record -> template.send(app + "-out", record.key(), record.value()).join());
    var container = new ShareKafkaMessageListenerContainer<>(consumers, properties);
    container.setConcurrency(4);
    Runtime.getRuntime().addShutdownHook(new Thread(container::stop));
    container.start();
  }
}

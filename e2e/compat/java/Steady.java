// Producers and consumers that keep every partition busy, for TestCutOff.
// Usage: Steady BOOTSTRAP TOPIC_TO_WRITE TOPIC_TO_READ PARTITIONS COUNT [KEY=VALUE ...]
// It prints "CLIENT WHAT MILLISECONDS": WHAT is "began", "failed", or a partition that it wrote or read.
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

public class Steady {
    static void say(String client, Object what) { System.out.println(client + " " + what + " " + System.currentTimeMillis()); }

    static void produce(String name, Map<String, Object> conf, String topic, int partitions) {
        var producer = new KafkaProducer<>(conf, new StringSerializer(), new StringSerializer());
        say(name, "began");
        while (true) {
            for (int p = 0; p < partitions; p++) {
                producer.send(new ProducerRecord<>(topic, p, null, "x"), (m, e) -> say(name, e == null ? m.partition() : "failed"));
            }
            try { Thread.sleep(500); } catch (InterruptedException e) { return; }
        }
    }

    static void consume(String name, Map<String, Object> conf, String topic) {
        conf.put("group.id", UUID.randomUUID().toString());
        var consumer = new KafkaConsumer<>(conf, new StringDeserializer(), new StringDeserializer());
        say(name, "began");
        consumer.subscribe(List.of(topic));
        while (true) {
            for (var p : consumer.poll(Duration.ofSeconds(1)).partitions()) say(name, p.partition());
        }
    }

    public static void main(String[] a) {
        Map<String, Object> conf = new HashMap<>(Map.of("bootstrap.servers", a[0]));
        for (int i = 5; i < a.length; i++) conf.put(a[i].split("=")[0], a[i].split("=")[1]);
        for (int i = 0; i < Integer.parseInt(a[4]); i++) {
            int n = i;
            new Thread(() -> produce("producer/" + n, new HashMap<>(conf), a[1], Integer.parseInt(a[3]))).start();
            new Thread(() -> consume("consumer/" + n, new HashMap<>(conf), a[2])).start();
        }
    }
}

// A producer, a consumer and a transactional producer with the library's defaults, for TestFromOneToThree
// and ../../releases. Usage: Ordinary BOOTSTRAP NAME [LOGIN.properties]. ../README.md says what it prints.
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.*;

public class Ordinary {
    static String bootstrap, name;
    static int transactions;
    static final Properties login = new Properties();
    static final String firstTopic = setting("TOPIC", "orders"), secondTopic = setting("SECOND_TOPIC", "");
    static final List<String> topics = secondTopic.isEmpty() ? List.of(firstTopic) : List.of(firstTopic, secondTopic);

    static String setting(String key, String otherwise) { return System.getenv().getOrDefault("ORDINARY_" + key, otherwise); }

    static String roleOn(String topic, String role) { return topic.equals(secondTopic) ? "second-" + role : role; }

    static void waitWhileIdle() {
        String file = setting("IDLE_FILE", "");
        // Since Java 25, the empty name stands for the working directory, which exists.
        while (!file.isEmpty() && new java.io.File(file).exists()) pause(200);
    }

    static Properties with(String role, Map<String, Object> conf) {
        var all = new Properties();
        all.putAll(login);
        all.putAll(conf);
        all.put("client.id", "ordinary." + name + "." + role);
        return all;
    }

    static void say(String what) { System.out.println(System.currentTimeMillis() + " " + what.replace('\n', ' ')); }

    static void pause(int ms) {
        try { Thread.sleep(ms); } catch (InterruptedException e) { throw new IllegalStateException(e); }
    }

    static Producer<String, String> producer(String role, Map<String, Object> conf) {
        return new KafkaProducer<>(with(role, conf), new StringSerializer(), new StringSerializer());
    }

    static void produce(String topic) {
        String role = roleOn(topic, "producer");
        var producer = producer(role, Map.of("bootstrap.servers", bootstrap));
        for (int n = 0; ; n++) {
            waitWhileIdle();
            String id = name + "-" + n;
            try {
                producer.send(new ProducerRecord<>(topic, id, id),
                    (m, e) -> say(role + (e == null ? " ok " + id + " " + m.partition() + " " + m.offset() : " failed " + e)));
            } catch (KafkaException e) {
                say(role + " failed " + e);
            }
            pause(Integer.parseInt(setting("RECORD_MS", "50")));
        }
    }

    static void consume() {
        var consumer = new KafkaConsumer<>(with("consumer", Map.of("bootstrap.servers", bootstrap, "group.id", name)), new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(topics);
        read(consumer, "consumer");
    }

    static void assign(String[] offsets) {
        var consumer = new KafkaConsumer<>(with("assigned", Map.of("bootstrap.servers", bootstrap)), new StringDeserializer(), new StringDeserializer());
        var positions = new HashMap<TopicPartition, Long>();
        for (int p = 0; p < offsets.length; p++) positions.put(new TopicPartition(firstTopic, p), Long.parseLong(offsets[p]));
        consumer.assign(positions.keySet());
        positions.forEach((partition, offset) -> consumer.seek(partition, offset.longValue()));
        read(consumer, "assigned");
    }

    static void read(Consumer<String, String> consumer, String role) {
        while (true) {
            try {
                for (var r : consumer.poll(Duration.ofSeconds(1))) say(roleOn(r.topic(), role) + " ok " + r.value() + " " + r.partition() + " " + r.offset());
            } catch (KafkaException e) {
                say(role + " failed " + e);
                pause(1000);
            }
        }
    }

    // After a timeout the library allows nothing but the same call again.
    static void insist(Runnable call) {
        while (true) {
            try { call.run(); return; } catch (TimeoutException e) { say("transactions failed " + e); }
        }
    }

    static void transaction(Producer<String, String> producer, String id) {
        waitWhileIdle();
        try {
            producer.beginTransaction();
            for (String half : List.of(id + "/a", id + "/b")) {
                producer.send(new ProducerRecord<>("payments", half, half));
                pause(Integer.parseInt(setting("TRANSACTION_MS", "500")) / 2);
            }
            insist(producer::commitTransaction);
            say("transactions ok " + id + " 0 0");
        } catch (KafkaException e) {
            say("transactions failed " + e + " " + e.getCause());
            insist(producer::abortTransaction);
            say("transactions aborted " + id + " 0 0");
        }
    }

    static void transact() {
        while (true) {
            var producer = producer("transactions", Map.of("bootstrap.servers", bootstrap, "transactional.id", name));
            try {
                insist(producer::initTransactions);
                while (true) transaction(producer, name + "-" + transactions++);
            } catch (RuntimeException e) {
                say("transactions renewed " + e + " " + e.getCause());
                producer.close(Duration.ZERO);
                pause(1000);
            }
        }
    }

    public static void main(String[] a) throws java.io.IOException {
        if (a.length > 2) login.load(new java.io.FileReader(a[2]));
        bootstrap = a[0];
        name = a[1];
        new Thread(Ordinary::consume).start();
        String offsets = setting("OFFSETS", "");
        if (!offsets.isEmpty()) {
            assign(offsets.split(","));
            return;
        }
        for (String topic : topics) new Thread(() -> produce(topic)).start();
        new Thread(Ordinary::transact).start();
    }
}

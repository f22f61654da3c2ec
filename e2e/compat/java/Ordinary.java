// A producer, a consumer and a transactional producer with the library's defaults, for
// TestFromOneToThree. Usage: Ordinary BOOTSTRAP NAME [LOGIN.properties]. ../README.md says what it prints.
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.*;

public class Ordinary {
    static String bootstrap, name;
    static int transactions;
    static final Properties login = new Properties();

    static Properties with(Map<String, Object> conf) {
        var all = new Properties();
        all.putAll(login);
        all.putAll(conf);
        return all;
    }

    static void say(String what) { System.out.println(System.currentTimeMillis() + " " + what.replace('\n', ' ')); }

    static void pause(int ms) {
        try { Thread.sleep(ms); } catch (InterruptedException e) { throw new IllegalStateException(e); }
    }

    static Producer<String, String> producer(Map<String, Object> conf) {
        return new KafkaProducer<>(with(conf), new StringSerializer(), new StringSerializer());
    }

    static void produce() {
        var producer = producer(Map.of("bootstrap.servers", bootstrap));
        for (int n = 0; ; n++) {
            String id = name + "-" + n;
            producer.send(new ProducerRecord<>("orders", id, id),
                (m, e) -> say(e == null ? "producer ok " + id + " " + m.partition() + " " + m.offset() : "producer failed " + e));
            pause(50);
        }
    }

    static void consume() {
        var consumer = new KafkaConsumer<>(with(Map.of("bootstrap.servers", bootstrap, "group.id", name)), new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("orders"));
        while (true) {
            try {
                for (var r : consumer.poll(Duration.ofSeconds(1))) say("consumer ok " + r.value() + " " + r.partition() + " " + r.offset());
            } catch (KafkaException e) {
                say("consumer failed " + e);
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
        try {
            producer.beginTransaction();
            for (String half : List.of(id + "/a", id + "/b")) {
                producer.send(new ProducerRecord<>("payments", half, half));
                pause(250);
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
            var producer = producer(Map.of("bootstrap.servers", bootstrap, "transactional.id", name));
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
        for (Runnable role : List.<Runnable>of(Ordinary::produce, Ordinary::consume, Ordinary::transact)) new Thread(role).start();
    }
}

// Clients that keep partitions busy, for TestCutOff.
// Usage: Steady BOOTSTRAP TOPIC_TO_WRITE TOPIC_TO_READ PARTITIONS TAG CLIENTS [KEY=VALUE ...]
// CLIENTS is a list of ROLE/NUMBER, each with @PARTITION if it uses only that one. A record's value is "TAG CLIENT NUMBER".
// It prints "CLIENT WHAT MILLISECONDS NUMBER". WHAT is "began", "failed", "aborted", or a partition that it wrote, read or
// committed. NUMBER is that of a record which it wrote.
import java.time.Duration;
import java.util.*;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.serialization.*;

public class Steady extends Thread {
    static String written, read, tag;

    final String name;
    final Map<String, Object> conf;
    final List<Integer> partitions;

    Steady(String name, Map<String, Object> conf, int count) {
        this.name = name;
        this.conf = new HashMap<>(conf);
        partitions = name.contains("@") ? List.of(Integer.parseInt(name.split("@")[1])) : IntStream.range(0, count).boxed().toList();
    }

    void say(Object what, long number) { System.out.println(name + " " + what + " " + System.currentTimeMillis() + " " + number); }

    ProducerRecord<String, String> record(int partition, long number) {
        return new ProducerRecord<>(written, partition, null, tag + " " + name + " " + number);
    }

    KafkaProducer<String, String> producer() { return new KafkaProducer<>(conf, new StringSerializer(), new StringSerializer()); }

    void produce() throws InterruptedException {
        var producer = producer();
        for (long n = 0; ; n++, sleep(500)) {
            long number = n;
            for (int p : partitions) producer.send(record(p, n), (m, e) -> say(e == null ? p : "failed", number));
        }
    }

    void transact() throws InterruptedException {
        conf.put("transactional.id", UUID.randomUUID().toString());
        for (long n = 0; ; n++) {
            var producer = producer();
            try {
                producer.initTransactions();
                for (; ; n++, sleep(500)) {
                    producer.beginTransaction();
                    for (int p : partitions) producer.send(record(p, n));
                    producer.commitTransaction();
                    for (int p : partitions) say(p, n);
                }
            } catch (KafkaException e) {
                e.printStackTrace();
                say("aborted", n);
                producer.close(Duration.ZERO);
            }
        }
    }

    void consume(boolean commits) {
        if (!name.contains("@")) conf.put("group.id", UUID.randomUUID().toString());
        var consumer = new KafkaConsumer<>(conf, new StringDeserializer(), new StringDeserializer());
        if (name.contains("@")) consumer.assign(List.of(new TopicPartition(read, partitions.get(0))));
        else consumer.subscribe(List.of(read));

        Map<Integer, Long> next = new HashMap<>();
        while (true) {
            var records = consumer.poll(Duration.ofSeconds(1));
            for (var r : records) {
                if (r.offset() > next.getOrDefault(r.partition(), r.offset())) say("failed", r.offset());
                next.put(r.partition(), r.offset() + 1);
            }

            try {
                if (commits && !records.isEmpty()) consumer.commitSync();
                for (var p : records.partitions()) say(p.partition(), 0);
            } catch (KafkaException e) {
                e.printStackTrace();
                say("aborted", 0);
            }
        }
    }

    void share() {
        conf.put("group.id", UUID.randomUUID().toString());
        var consumer = new KafkaShareConsumer<>(conf, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(read));
        while (true) {
            for (var p : consumer.poll(Duration.ofSeconds(1)).partitions()) say(p.partition(), 0);
        }
    }

    @Override
    public void run() {
        say("began", 0);
        try {
            switch (name.split("/")[0]) {
                case "producer" -> produce();
                case "transactions" -> transact();
                case "consumer" -> consume(false);
                case "commits" -> consume(true);
                case "share" -> share();
                default -> throw new IllegalArgumentException(name);
            }
        } catch (Exception e) {
            e.printStackTrace();
            say("failed", 0);
        }
    }

    public static void main(String[] a) {
        written = a[1];
        read = a[2];
        tag = a[4];
        Map<String, Object> conf = new HashMap<>(Map.of("bootstrap.servers", a[0]));
        for (int i = 6; i < a.length; i++) conf.put(a[i].split("=", 2)[0], a[i].split("=", 2)[1]);
        for (String name : a[5].split(",")) new Steady(name, conf, Integer.parseInt(a[3])).start();
    }
}

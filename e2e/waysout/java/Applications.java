import io.debezium.config.Configuration;
import io.debezium.relational.Tables;
import io.debezium.relational.ddl.DdlParser;
import io.debezium.relational.history.SchemaHistory;
import io.debezium.relational.history.SchemaHistoryListener;
import io.debezium.storage.kafka.history.KafkaSchemaHistory;
import java.lang.reflect.Proxy;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InterruptException;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.*;

/**
 * Runs the Java applications of TestWaysOut, each in a thread. The line "NAME KIND SERVERS ARGUMENTS..." on standard input starts
 * one, and "NAME stop" interrupts it. Each prints lines of the form "MILLISECONDS NAME EVENT WORDS...", and "ended" last.
 */
public record Applications(String name, String servers) {
    static final Duration POLL = Duration.ofMillis(200);

    public static void main(String[] args) {
        var threads = new HashMap<String, Thread>();
        for (String line; (line = IO.readln()) != null; ) {
            var words = List.of(line.split(" "));
            if (words.get(1).equals("stop")) {
                threads.get(words.get(0)).interrupt();
                continue;
            }
            var application = new Applications(words.get(0), words.get(2));
            threads.put(words.get(0), Thread.ofPlatform().start(() -> application.run(words.get(1), words.subList(3, words.size()))));
        }
    }

    void run(String kind, List<String> args) {
        try {
            switch (kind) {
                case "producer" -> produce(Integer.parseInt(args.get(0)));
                case "consumer" -> consume(args);
                case "worker" -> transform(Integer.parseInt(args.get(0)), Integer.parseInt(args.get(1)), Integer.parseInt(args.get(2)));
                case "streams" -> count(args.get(0));
                case "debezium" -> recoverHistory(Integer.parseInt(args.get(0)), Integer.parseInt(args.get(1)));
                default -> throw new IllegalArgumentException(kind);
            }
        } catch (InterruptedException | InterruptException _) {
            // The test has stopped it.
        } catch (Throwable e) {
            e.printStackTrace();
            report("failed", e);
        }
        report("ended");
    }

    void report(Object... words) {
        var text = Arrays.stream(words).map(String::valueOf).collect(Collectors.joining(" "));
        IO.println(System.currentTimeMillis() + " " + name + " " + text.replace('\n', ' '));
    }

    Map<String, Object> config(String... pairs) {
        var config = new HashMap<String, Object>(Map.of("bootstrap.servers", servers, "client.id", name));
        for (int i = 0; i < pairs.length; i += 2) config.put(pairs[i], pairs[i + 1]);
        return config;
    }

    KafkaProducer<String, String> newProducer(String... pairs) {
        return new KafkaProducer<>(config(pairs), new StringSerializer(), new StringSerializer());
    }

    KafkaConsumer<String, String> newConsumer(String... pairs) {
        var config = config(pairs);
        config.put("enable.auto.commit", false);
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    /** An idempotent producer with default settings. */
    void produce(int partitions) throws InterruptedException {
        var producer = newProducer();
        report("started");
        try {
            for (int n = 0; ; n++) {
                var value = name + "-" + n;
                producer.send(new ProducerRecord<>("events", n % partitions, null, value), (at, e) -> {
                    if (e == null) report("acknowledged", at.partition(), at.offset(), value);
                    else report("refused", value, e);
                });
                Thread.sleep(40);
            }
        } finally {
            Thread.interrupted();
            producer.close(Duration.ofSeconds(30));
        }
    }

    /** A consumer without a group, whose offsets the test stores. It fails if one is out of range. */
    void consume(List<String> offsets) {
        var consumer = newConsumer("auto.offset.reset", "none");
        try {
            var partitions = new ArrayList<TopicPartition>();
            for (int p = 0; p < offsets.size(); p++) partitions.add(new TopicPartition("events", p));
            consumer.assign(partitions);
            for (var p : partitions) consumer.seek(p, Long.parseLong(offsets.get(p.partition())));
            while (true) {
                for (var r : consumer.poll(POLL)) report("read", r.partition(), r.offset(), r.value());
            }
        } finally {
            abandon(consumer);
        }
    }

    /** An exactly-once worker. Each transaction has one order's offset, and an invoice for it in every partition of the output. */
    void transform(int partition, int outputs, int orders) {
        var id = "worker-" + partition;
        var input = new TopicPartition("orders", partition);
        var producer = newProducer("transactional.id", id, "linger.ms", "0");
        var consumer = newConsumer("group.id", id, "isolation.level", "read_committed", "auto.offset.reset", "earliest", "max.poll.records", "1");
        try {
            producer.initTransactions();
            consumer.assign(List.of(input));
            report("resumed", consumer.position(input));
            for (int done = 0; done < orders; ) {
                for (var order : consumer.poll(POLL)) {
                    producer.beginTransaction();
                    for (int p = 0; p < outputs; p++) producer.send(new ProducerRecord<>("invoices", p, null, name + " " + order.offset()));
                    producer.sendOffsetsToTransaction(Map.of(input, new OffsetAndMetadata(order.offset() + 1)), consumer.groupMetadata());
                    producer.commitTransaction();
                    report("committed", order.offset());
                    done++;
                }
            }
        } finally {
            abandon(consumer);
            producer.close(Duration.ZERO); // As in a crash, an open transaction stays open.
        }
    }

    static void abandon(KafkaConsumer<?, ?> consumer) {
        Thread.interrupted();
        consumer.close(org.apache.kafka.clients.consumer.CloseOptions.timeout(Duration.ZERO));
    }

    /** Kafka Streams counts the values "add" of streams-in, and reports the count for any other value without changing its table. */
    void count(String stateDir) throws InterruptedException {
        var builder = new StreamsBuilder();
        var input = builder.stream("streams-in", Consumed.with(Serdes.String(), Serdes.String()));
        KTable<String, Long> counts = input.filter((_, value) -> value.equals("add")).groupByKey().count(Materialized.as("counts"));
        input.filter((_, value) -> !value.equals("add")).leftJoin(counts, (question, n) -> n + " " + question).foreach((_, answer) -> report("state", answer));

        var streams = new KafkaStreams(builder.build(),
            new StreamsConfig(config("application.id", "streams", "state.dir", stateDir, "processing.guarantee", "exactly_once_v2")));
        streams.setUncaughtExceptionHandler(e -> {
            report("failed", e, e.getCause());
            return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
        });
        try {
            streams.start();
            Thread.sleep(Long.MAX_VALUE);
        } finally {
            Thread.interrupted();
            streams.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP).withTimeout(Duration.ofSeconds(30)));
        }
    }

    /** Reads Debezium's schema history as a connector does at its start, and then records more statements. Reports their total. */
    void recoverHistory(int position, int more) throws InterruptedException {
        var config = Configuration.create()
            .with(KafkaSchemaHistory.BOOTSTRAP_SERVERS, servers)
            .with(KafkaSchemaHistory.TOPIC, "schema-history")
            .with(SchemaHistory.NAME, name)
            .with(KafkaSchemaHistory.INTERNAL_CONNECTOR_CLASS, "org.apache.kafka.connect.source.SourceConnector")
            .with(KafkaSchemaHistory.INTERNAL_CONNECTOR_ID, name);
        var history = new KafkaSchemaHistory();
        history.configure(config.build(), null, SchemaHistoryListener.NOOP, true);

        var statements = new AtomicInteger();
        var parser = (DdlParser) Proxy.newProxyInstance(getClass().getClassLoader(), new Class<?>[] {DdlParser.class}, (_, method, _) -> {
            if (method.getName().equals("parse")) statements.incrementAndGet();
            return null;
        });
        var source = Map.of("server", "shop");
        try {
            history.start();
            history.recover(source, Map.of("position", position), new Tables(), parser);
            for (int n = position + 1; n <= position + more; n++) history.record(source, Map.of("position", n), "shop", "CREATE TABLE t" + n + " (id INT)");
            report("state", statements.get() + more, name);
        } finally {
            Thread.interrupted();
            history.stop();
        }
    }
}

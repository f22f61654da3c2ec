import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.header.Header;

/** The feature read of CompatClient; ../README.md describes it. */
class ReadLogs {
    record Reading(long from, long end, List<String> records) {}

    static void read(Map<String, String> o) {
        Map<TopicPartition, Reading> readings = new LinkedHashMap<>();
        for (String log : o.get("logs").split(",")) {
            String[] fields = log.split(":");
            for (int partition = 0; partition < Integer.parseInt(o.get("partitions")); partition++) {
                readings.put(new TopicPartition(fields[0], partition), new Reading(Long.parseLong(fields[1]), Long.parseLong(fields[2]), new ArrayList<>()));
            }
        }

        Properties p = CompatClient.common(o);
        p.put("auto.offset.reset", "none");
        p.put("fetch.max.wait.ms", "100");
        p.put("isolation.level", o.get("isolation"));
        Instant deadline = Instant.now().plusSeconds(Long.parseLong(o.get("within")));
        try (KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(p)) {
            consumer.assign(readings.keySet());
            readings.forEach((tp, reading) -> {
                if (reading.from < 0) {
                    consumer.seekToBeginning(List.of(tp));
                } else {
                    consumer.seek(tp, reading.from);
                }
            });
            while (Instant.now().isBefore(deadline) && !readings.keySet().stream().allMatch(tp -> finished(consumer, tp, readings.get(tp)))) {
                for (ConsumerRecord<byte[], byte[]> r : consumer.poll(Duration.ofMillis(20))) {
                    readings.get(new TopicPartition(r.topic(), r.partition())).records.add(CompatClient.quote(describe(r)));
                }
            }
            readings.forEach((tp, reading) -> CompatClient.print("{\"event\":\"partition\",\"topic\":\"" + tp.topic() + "\",\"partition\":" + tp.partition()
                + ",\"finished\":" + finished(consumer, tp, reading) + ",\"offset\":" + consumer.position(tp)
                + ",\"lag\":" + consumer.currentLag(tp).orElse(-1) + ",\"records\":" + reading.records + "}"));
        }
    }

    static boolean finished(KafkaConsumer<?, ?> consumer, TopicPartition tp, Reading reading) {
        try {
            return consumer.position(tp, Duration.ZERO) >= reading.end && consumer.currentLag(tp).isPresent();
        } catch (TimeoutException e) {
            return false; // it is still asking where the log begins
        }
    }

    static String describe(ConsumerRecord<byte[], byte[]> r) {
        StringBuilder s = new StringBuilder(r.offset() + " " + r.timestampType() + " " + r.timestamp() + " " + text(r.key()) + " " + text(r.value()));
        for (Header h : r.headers()) {
            s.append(" ").append(h.key()).append("=").append(text(h.value()));
        }
        return s.toString();
    }

    static String text(byte[] b) {
        return b == null ? "null" : "'" + new String(b, StandardCharsets.ISO_8859_1) + "'";
    }
}

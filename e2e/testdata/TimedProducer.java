import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.util.Arrays;
import java.util.List;
import java.util.Properties;
import java.util.Random;
import java.util.concurrent.atomic.LongAdder;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

// Runs producers with default settings, one after the other, in a JVM that stays warm. Each line
// of the input is a command, to which it responds with the records acknowledged since "open":
//
//   open SERVERS TOPIC CODEC RECORD_BYTES
//   send MILLISECONDS
//   close
public class TimedProducer {
    static final LongAdder acknowledged = new LongAdder();
    static final Callback count = (_, failure) -> {
        if (failure != null) {
            failure.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
        acknowledged.increment();
    };

    static KafkaProducer<byte[], byte[]> producer;
    static String topic;
    static byte[][] values;

    public static void main(String[] args) throws Exception {
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = in.readLine()) != null; ) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "open" -> open(words[1], words[2], words[3], Integer.parseInt(words[4]));
                case "send" -> send(Long.parseLong(words[1]));
                case "close" -> producer.close();
                default -> throw new IllegalArgumentException("unknown command: " + line);
            }
            System.out.println(acknowledged.sum());
        }
    }

    static void open(String servers, String name, String codec, int recordBytes) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", servers);
        settings.put("compression.type", codec);
        producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        topic = name;
        acknowledged.reset();

        Random random = new Random(1);
        values = new byte[5000][];
        Arrays.setAll(values, _ -> accessLog(random, recordBytes));
    }

    static void send(long milliseconds) {
        long end = System.nanoTime() + milliseconds * 1_000_000;
        for (int i = 0; System.nanoTime() < end; i++) {
            producer.send(new ProducerRecord<>(topic, values[i % values.length]), count);
        }
        producer.flush();
    }

    // Returns lines of JSON, which compress as an application's events do.
    static byte[] accessLog(Random random, int bytes) {
        List<String> paths = List.of("/cart", "/search", "/login", "/products", "/checkout");
        StringBuilder text = new StringBuilder();
        while (text.length() < bytes) {
            text.append("{\"at\":\"").append(Instant.ofEpochSecond(1_800_000_000L + random.nextInt(3600)))
                .append("\",\"user\":").append(random.nextInt(1_000_000))
                .append(",\"path\":\"").append(paths.get(random.nextInt(paths.size())))
                .append("\",\"status\":").append(random.nextInt(20) == 0 ? 404 : 200)
                .append(",\"milliseconds\":").append(random.nextInt(300)).append("}\n");
        }
        return Arrays.copyOf(text.toString().getBytes(StandardCharsets.UTF_8), bytes);
    }
}

// Runs Kafka's own LogValidator on each batch of a file, with the topic settings that a node gives its broker. It prints how often
// each outcome occurred, and the first batch of each outcome other than "unchanged".
//
// The classes move between releases, so they are found by reflection.

import java.io.BufferedInputStream;
import java.io.DataInputStream;
import java.io.FileInputStream;
import java.lang.reflect.Constructor;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.nio.ByteBuffer;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.TreeMap;
import org.apache.kafka.common.TopicPartition;

public class ValidateBatches {
    static final String COMMON = "org.apache.kafka.common.";
    static final String STORAGE = "org.apache.kafka.storage.internals.log.";
    static final TopicPartition PARTITION = new TopicPartition("t", 0);
    static final byte MAGIC = 2;
    static final int PREFIX_BYTES = 12; // the base offset and the length

    /** Validates MemoryRecords, and returns Kafka's result. */
    interface Validator {
        Object validate(Object records, int leaderEpoch) throws Exception;
    }

    public static void main(String[] args) throws Exception {
        Validator validator = args[0].startsWith("2.") ? scalaValidator() : javaValidator();
        Class<?> memoryRecords = common("record", "MemoryRecords");
        Method read = memoryRecords.getMethod("readableRecords", ByteBuffer.class);
        Method batches = memoryRecords.getMethod("batches");
        Method buffer = memoryRecords.getMethod("buffer");
        Method ensureValid = common("record", "RecordBatch").getMethod("ensureValid");
        Method validated = null;

        var outcomes = new TreeMap<String, Integer>();
        try (var in = new DataInputStream(new BufferedInputStream(new FileInputStream(args[1])))) {
            for (byte[] prefix; (prefix = in.readNBytes(PREFIX_BYTES)).length > 0; ) {
                byte[] sent = Arrays.copyOf(prefix, PREFIX_BYTES + ByteBuffer.wrap(prefix).getInt(8));
                in.readFully(sent, PREFIX_BYTES, sent.length - PREFIX_BYTES);
                String outcome;
                try {
                    Object records = read.invoke(null, ByteBuffer.wrap(sent.clone()));
                    ensureValid.invoke(((Iterable<?>) batches.invoke(records)).iterator().next());
                    Object result = validator.validate(records, ByteBuffer.wrap(sent).getInt(PREFIX_BYTES));
                    if (validated == null) {
                        validated = result.getClass().getMethod("validatedRecords");
                    }
                    outcome = buffer.invoke(validated.invoke(result)).equals(ByteBuffer.wrap(sent)) ? "unchanged" : "changed";
                } catch (InvocationTargetException e) {
                    outcome = "refused with " + String.valueOf(e.getCause()).replaceAll("[0-9]+", "N");
                }
                if (outcomes.merge(outcome, 1, Integer::sum) == 1 && !outcome.equals("unchanged")) {
                    System.out.println(outcome + ": " + HexFormat.of().formatHex(sent));
                }
            }
        }
        outcomes.forEach((outcome, count) -> System.out.println(count + " " + outcome));
    }

    /** Returns the validator of Kafka 4. */
    static Validator javaValidator() throws Exception {
        Class<?> type = Class.forName(STORAGE + "LogValidator");
        Constructor<?> create = Arrays.stream(type.getConstructors()).filter(c -> c.getParameterCount() == 12).findFirst().orElseThrow();
        Method validate = method(type, "validateMessagesAndAssignOffsets");
        Method offset = common("utils", "PrimitiveRef").getMethod("ofLong", long.class);
        Class<?> recorder = Class.forName(STORAGE + "LogValidator$MetricsRecorder");
        Object metrics = Proxy.newProxyInstance(recorder.getClassLoader(), new Class<?>[] {recorder}, (proxy, method, arguments) -> null);
        Object buffers = common("utils", "BufferSupplier").getMethod("create").invoke(null);
        Object time = constant(common("utils", "Time"), "SYSTEM");
        Object source = constant(common("record", "CompressionType"), "NONE");
        Object target = constant(common("compress", "Compression"), "NONE");
        Object createTime = constant(common("record", "TimestampType"), "CREATE_TIME");
        Object client = constant(Class.forName(STORAGE + "AppendOrigin"), "CLIENT");

        return (records, leaderEpoch) -> validate.invoke(
            create.newInstance(records, PARTITION, time, source, target, false, MAGIC, createTime, Long.MAX_VALUE, Long.MAX_VALUE, leaderEpoch, client),
            offset.invoke(null, 0L), metrics, buffers);
    }

    /** Returns the validator of Kafka 2. */
    static Validator scalaValidator() throws Exception {
        Object validator = scalaObject("kafka.log.LogValidator");
        Method validate = method(validator.getClass(), "validateMessagesAndAssignOffsets");
        Constructor<?> offset = Class.forName("kafka.common.LongRef").getConstructor(long.class);
        Object versions = scalaObject("kafka.api.ApiVersion");
        Object version = method(versions.getClass(), "latestVersion").invoke(versions);
        Object metrics = Class.forName("kafka.server.BrokerTopicStats").getConstructor().newInstance();
        Object time = constant(common("utils", "Time"), "SYSTEM");
        Object codec = scalaObject("kafka.message.NoCompressionCodec");
        Object createTime = constant(common("record", "TimestampType"), "CREATE_TIME");
        Object client = scalaObject("kafka.log.AppendOrigin$Client");

        return (records, leaderEpoch) -> validate.invoke(validator, records, PARTITION, offset.newInstance(0L), time, System.currentTimeMillis(),
            codec, codec, false, MAGIC, createTime, Long.MAX_VALUE, leaderEpoch, client, version, metrics);
    }

    /** Finds a class of kafka-clients, which later releases have moved to an internal package. */
    static Class<?> common(String folder, String name) throws ClassNotFoundException {
        for (String below : new String[] {".internal.", ".internals."}) {
            try {
                return Class.forName(COMMON + folder + below + name);
            } catch (ClassNotFoundException e) {
                continue;
            }
        }
        return Class.forName(COMMON + folder + "." + name);
    }

    static Method method(Class<?> type, String name) {
        return Arrays.stream(type.getMethods()).filter(m -> m.getName().equals(name)).findFirst().orElseThrow();
    }

    static Object constant(Class<?> type, String name) throws ReflectiveOperationException {
        return type.getField(name).get(null);
    }

    static Object scalaObject(String name) throws ReflectiveOperationException {
        return constant(Class.forName(name + "$"), "MODULE$");
    }
}

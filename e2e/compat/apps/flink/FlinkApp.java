import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Flink in one process. It copies APPLICATION-in through two exactly-once sinks, one for each way
 * to name transactions, into APPLICATION-INCREMENTING and APPLICATION-POOLING. It has no restart
 * strategy, so a sink that fails ends it.
 *
 * <p>java FlinkApp.java BOOTSTRAP APPLICATION DIR [CHECKPOINT]
 */
public class FlinkApp {
  public static void main(String[] args) throws Exception {
    String bootstrap = args[0], app = args[1];
    Configuration config = new Configuration();
    for (String address : new String[] {"rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host"}) {
      config.setString(address, "127.0.0.1");
    }
    config.setString("io.tmp.dirs", args[2]);
    config.setString("restart-strategy.type", "none");
    config.setString("execution.checkpointing.interval", "1s");
    config.setString("execution.checkpointing.dir", "file://" + args[2] + "/checkpoints");
    config.setString("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION");
    if (args.length > 3) {
      config.setString("execution.state-recovery.path", "file://" + args[3]);
    }
    StreamExecutionEnvironment env = StreamExecutionEnvironment.createLocalEnvironment(2, config);

    KafkaSource<String> source = KafkaSource.<String>builder()
        .setBootstrapServers(bootstrap)
        .setTopics(app + "-in")
        .setGroupId(app)
        .setStartingOffsets(OffsetsInitializer.earliest())
        .setValueOnlyDeserializer(new SimpleStringSchema())
        .build();
    DataStream<String> lines = env.fromSource(source, WatermarkStrategy.noWatermarks(), "in").uid("in");
    for (TransactionNamingStrategy naming : TransactionNamingStrategy.values()) {
      String topic = app + "-" + naming.name();
      lines.sinkTo(KafkaSink.<String>builder()
          .setBootstrapServers(bootstrap)
          .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder().setTopic(topic).setValueSerializationSchema(new SimpleStringSchema()).build())
          .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
          .setTransactionalIdPrefix(topic)
          .setTransactionNamingStrategy(naming)
          .setProperty("transaction.timeout.ms", "900000") // Flink's hour is above a broker's transaction.max.timeout.ms
          .build()).uid(topic);
    }
    env.execute(app);
  }
}

import java.util.TreeSet;
import kafka.server.KafkaConfig;

/** Prints the name of each setting that this release's broker knows, the internal ones included. */
public class BrokerSettings {
    public static void main(String[] args) {
        new TreeSet<>(KafkaConfig.configDef().names()).forEach(System.out::println);
    }
}

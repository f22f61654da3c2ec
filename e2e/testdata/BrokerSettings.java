import java.util.TreeMap;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.config.ConfigDef;

/** Prints each setting that this release's broker knows: its name, its type and its default, between tabs. */
public class BrokerSettings {
    public static void main(String[] args) {
        for (ConfigDef.ConfigKey key : new TreeMap<>(KafkaConfig.configDef().configKeys()).values()) {
            String value = key.hasDefault() ? ConfigDef.convertToString(key.defaultValue, key.type) : null;
            System.out.println(key.name + "\t" + key.type + "\t" + (value == null ? "" : value));
        }
    }
}

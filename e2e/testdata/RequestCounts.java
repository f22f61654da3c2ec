import com.sun.tools.attach.VirtualMachine;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.logging.LogManager;
import javax.management.MBeanServerConnection;
import javax.management.ObjectName;
import javax.management.remote.JMXConnectorFactory;
import javax.management.remote.JMXServiceURL;

// Reads the process id of a broker from each line, and prints how many requests it has served
// that write records: Produce, and the Fetch of followers. With the argument "all", it counts
// every request but those to the controller's listener.
public class RequestCounts {
    static final Map<MBeanServerConnection, Set<ObjectName>> networkThreads = new HashMap<>();

    public static void main(String[] args) throws Exception {
        LogManager.getLogManager().reset(); // JMX warns of each broker that is killed
        Map<String, MBeanServerConnection> brokers = new HashMap<>();
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        for (String pid; (pid = in.readLine()) != null; ) {
            if (!brokers.containsKey(pid)) {
                VirtualMachine vm = VirtualMachine.attach(pid);
                brokers.put(pid, JMXConnectorFactory.connect(new JMXServiceURL(vm.startLocalManagementAgent())).getMBeanServerConnection());
                vm.detach();
            }
            MBeanServerConnection broker = brokers.get(pid);
            System.out.println(List.of(args).contains("all") ? all(broker) : writes(broker));
        }
    }

    static long writes(MBeanServerConnection broker) throws Exception {
        long count = 0;
        for (String request : List.of("Produce", "FetchFollower")) {
            ObjectName versions = new ObjectName("kafka.network:type=RequestMetrics,name=RequestsPerSec,request=" + request + ",*");
            for (ObjectName name : broker.queryNames(versions, null)) {
                count += (Long) broker.getAttribute(name, "Count");
            }
        }
        return count;
    }

    // A search by pattern would visit the metrics of every partition, so this asks each network thread by its name.
    // Kafka's selector calls whatever it receives a response.
    static long all(MBeanServerConnection broker) throws Exception {
        if (!networkThreads.containsKey(broker)) {
            Set<ObjectName> names = broker.queryNames(new ObjectName("kafka.server:type=socket-server-metrics,listener=*,networkProcessor=*"), null);
            names.removeIf(name -> name.getKeyProperty("listener").equals("CONTROLLER"));
            networkThreads.put(broker, names);
        }
        double count = 0;
        for (ObjectName name : networkThreads.get(broker)) {
            count += (Double) broker.getAttribute(name, "response-total");
        }
        return (long) count;
    }
}

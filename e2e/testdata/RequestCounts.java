import com.sun.tools.attach.VirtualMachine;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.logging.LogManager;
import javax.management.MBeanServerConnection;
import javax.management.ObjectName;
import javax.management.remote.JMXConnectorFactory;
import javax.management.remote.JMXServiceURL;

// Reads the process id of a broker from each line, and prints how many requests it has served
// that write records: Produce, and the Fetch of followers.
public class RequestCounts {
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
            long count = 0;
            for (String request : List.of("Produce", "FetchFollower")) {
                ObjectName versions = new ObjectName("kafka.network:type=RequestMetrics,name=RequestsPerSec,request=" + request + ",*");
                for (ObjectName name : broker.queryNames(versions, null)) {
                    count += (Long) broker.getAttribute(name, "Count");
                }
            }
            System.out.println(count);
        }
    }
}

package cutoff

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/prometheus/procfs"
)

// ProcessesWithFile returns the Kafka processes that were started with a server.properties. It leaves out those in other network
// namespaces, because the same path means another file in a container.
func ProcessesWithFile(path string) (pids []int) {
	ownNetwork, _ := os.Readlink(procFile(0, "ns/net")) // without /proc, no process is found
	processes, _ := procfs.AllProcs()
	for _, p := range processes {
		if !isKafka(p) {
			continue
		}

		network, _ := os.Readlink(procFile(p.PID, "ns/net")) // a process that has ended matches nothing
		if file, _ := PropertiesFile(p.PID); file == path && network == ownNetwork {
			pids = append(pids, p.PID)
		}
	}
	return pids
}

// PropertiesFile returns the server.properties of a Kafka process, which is the argument after the main class.
func PropertiesFile(pid int) (string, error) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return "", err
	}
	args, err := process.CmdLine()
	if err != nil {
		return "", err
	}

	i := slices.IndexFunc(args, func(arg string) bool { return arg == "kafka.Kafka" || strings.HasSuffix(arg, ".SupportedKafka") })
	if i < 0 || i+1 == len(args) {
		return "", fmt.Errorf("the command line of the broker (process %d) does not show its server.properties", pid)
	}
	if filepath.IsAbs(args[i+1]) {
		return args[i+1], nil
	}

	dir, err := os.Readlink(procFile(pid, "cwd"))
	return filepath.Join(dir, args[i+1]), err
}

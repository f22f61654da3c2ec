package cutoff

import (
	"errors"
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

// Invocation returns the command line and the environment of the Kafka process that was started with a server.properties, or nil.
// Only root and the broker's user get the environment.
func Invocation(path string) (args []string, env map[string]string) {
	want, err := os.Stat(path)
	if err != nil {
		return nil, nil
	}

	processes, _ := procfs.AllProcs() // without /proc, no process is found
	for _, p := range processes {
		if !isKafka(p) || !runsWith(p.PID, want) {
			continue
		}

		args, _ = p.CmdLine()
		variables, _ := p.Environ()
		env = make(map[string]string)
		for _, variable := range variables {
			name, value, _ := strings.Cut(variable, "=")
			env[name] = value
		}
		return args, env
	}
	return nil, nil
}

// runsWith looks at the process's own file system if it may, because the same path means another file in a container.
func runsWith(pid int, want os.FileInfo) bool {
	path, err := PropertiesFile(pid)
	if err != nil {
		return false
	}
	got, err := os.Stat(filepath.Join(procFile(pid, "root"), path))
	if errors.Is(err, os.ErrPermission) {
		got, err = os.Stat(path)
	}
	return err == nil && os.SameFile(got, want)
}

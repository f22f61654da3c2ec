package container

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// nodeTrial returns the arguments of docker compose that try the node's ports, names and files beside the broker in service.
func (b *Broker) nodeTrial(m Move) []string {
	flags := []string{"--node"}
	for _, name := range m.Machines {
		if !b.HostNetwork && name != m.Alias {
			flags = append(flags, "--resolve", name)
		}
	}
	return b.inNode(b.newPorts(m), flags...)
}

// inNode returns the arguments of docker compose that run lockstep init try in a container of the node.
func (b *Broker) inNode(options []string, flags ...string) []string {
	if !b.HostNetwork {
		options = append(options, "--entrypoint", relayProgram)
	}
	return slices.Concat([]string{"run", "--rm", "--no-deps", "-T"}, options, []string{NodeService, "init", "try"}, flags)
}

// newPorts returns the flags that publish those ports of the node which the broker does not hold now.
func (b *Broker) newPorts(m Move) (flags []string) {
	if b.HostNetwork {
		return nil
	}

	ports, _ := b.splitPorts(m)
	for _, p := range ports {
		if number, err := strconv.Atoi(p.Published); err == nil && b.Publisher(number) != b.Service {
			flags = append(flags, "--publish", strings.TrimPrefix(fmt.Sprintf("%s:%d:%d", p.HostIP, number, p.Target), ":"))
		}
	}
	return flags
}

// relayTrial returns the options of docker run and the command with which the relay reads the broker's new files.
func relayTrial(m Move) (options, command []string) {
	options = []string{"--entrypoint", relayProgram, "--volume", m.Relay + ":" + relayProgram + ":ro"}
	command = []string{"init", "try"}
	for _, file := range m.Files {
		options = append(options, "--volume", file+":"+file+":ro")
		command = append(command, "--read", file)
	}
	return options, command
}

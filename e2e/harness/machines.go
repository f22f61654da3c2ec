//go:build e2e

package harness

import (
	"fmt"
	"os/exec"
	"strconv"
)

// Machine is a network namespace with one address. A nil Machine is the loopback interface.
type Machine struct {
	Host string
	Name string // by which peers know its node, in place of Host; the test must resolve it
	PID  int    // of a process that keeps the namespace
}

// Addr is a port of the machine.
func (m *Machine) Addr(port int) string {
	if m == nil {
		return Loopback(port)
	}
	return fmt.Sprintf("%s:%d", m.Host, port)
}

// Command is exec.Command on the machine.
func (m *Machine) Command(name string, args ...string) *exec.Cmd {
	if m == nil {
		return exec.Command(name, args...)
	}
	return exec.Command("nsenter", append([]string{"--target", strconv.Itoa(m.PID), "--net", name}, args...)...)
}

// Machines has the test's own machine first.
type Machines []*Machine

// machine is that of the node's broker, or of the witness.
func (n *Node) machine() *Machine {
	if n.Broker == nil {
		return n.alone
	}
	return n.Broker.Machine
}

// RunOn puts the node and its broker on a machine. Call it before either starts.
func (n *Node) RunOn(m *Machine) {
	if n.Broker == nil {
		n.alone = m
		return
	}
	n.Broker.Machine = m
}

// raftAdvertised is where peers look for the node.
func (n *Node) raftAdvertised() string {
	if m := n.machine(); m != nil && m.Name != "" {
		return fmt.Sprintf("%s:%d", m.Name, n.RaftPort)
	}
	return n.RaftAddr()
}

//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"

	"lockstep/e2e/harness"
)

// TestLab is make lab: three real brokers with a node before each, for trying
// things by hand. LAB_BROKER has lines of every broker's server.properties, and
// LAB_NODE settings of every node, one key=value a line. With LAB_RUN that
// command runs once for each node and decides the result; without it the
// cluster stays until it is interrupted.
func TestLab(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{
		Settings: func(*harness.Node) []string { return settingLines(os.Getenv("LAB_NODE")) },
		Prepare: func(_ *testing.T, n *harness.Node) {
			n.Broker.Settings = append(n.Broker.Settings, settingLines(os.Getenv("LAB_BROKER"))...)
		},
	})
	env := []string{"LOCKSTEP=" + c.Nodes[0].Bin, "KAFKA_LIBS=" + harness.Kafka(t).Libs}
	var all []string
	for _, n := range c.Nodes {
		all = append(all, n.KafkaAddr())
		env = append(env, fmt.Sprintf("NODE%d=%s", n.ID, n.KafkaAddr()), fmt.Sprintf("BROKER%d=%s", n.ID, n.Broker.Addr()),
			fmt.Sprintf("ADMIN%d=%s", n.ID, n.AdminAddr()))
	}
	env = append(env, "ALL="+strings.Join(all, ","))
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	command := strings.TrimSpace(os.Getenv("LAB_RUN")) // make leaves a blank
	if command == "" {
		fmt.Fprintf(os.Stdout, "ready; data and logs in %s\n%s\n", c.Dir, strings.Join(env, "\n"))
		<-ctx.Done()
		return
	}
	for _, n := range c.Nodes {
		fmt.Fprintf(os.Stdout, "--- through node %d\n", n.ID)
		cmd := exec.CommandContext(ctx, "bash", "-c", command)
		cmd.Dir = ".."
		cmd.Env = append(os.Environ(), append(env, "NODE="+n.KafkaAddr(), "BROKER="+n.Broker.Addr())...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		if err := cmd.Run(); err != nil {
			t.Errorf("through node %d: %v", n.ID, err)
		}
	}
}

func settingLines(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r == '\n' })
}

//go:build e2e

package chaos

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"lockstep/e2e/harness"
)

// knock is a drill that reaches the real cluster. A backup of a node is recovered where it hears no
// peer, and then runs beside the node, on other ports. No node may end for it.
func (x *chaos) knock(n *harness.Node) (undo func(), landed func() bool) {
	x.down(syscall.SIGTERM, n.Proc)()
	drill := &harness.Node{ID: n.ID, Dir: x.t.TempDir(), Bin: n.Bin, Upstream: fmt.Sprint("127.0.0.1:", harness.FreePort(x.t)),
		KafkaPort: harness.FreePort(x.t), RaftPort: harness.FreePort(x.t), AdminPort: harness.FreePort(x.t)}
	x.replace(drill.DataDir(), n.DataDir())
	n.StartProxy(x.t)
	config, err := os.ReadFile(n.ConfFile())
	if err == nil {
		err = os.WriteFile(drill.ConfFile(), config, 0o644)
	}
	if err != nil {
		x.t.Fatal(err)
	}
	settings := func(peer func(*harness.Node) string) []string {
		peers := []string{fmt.Sprint(n.ID, "=", drill.RaftAddr())}
		for _, o := range x.c.Others(n.ID) {
			peers = append(peers, fmt.Sprint(o.ID, "=", peer(o)))
		}
		return []string{"data_dir=" + drill.DataDir(), "listeners=PLAINTEXT://" + drill.KafkaAddr(), "advertised_listeners=PLAINTEXT://" + drill.KafkaAddr(),
			"broker.bootstrap_server=" + drill.Upstream, "admin.listen=" + drill.AdminAddr(),
			"raft.listen=" + drill.RaftAddr(), "raft.advertise=" + drill.RaftAddr(), "raft.peers=" + strings.Join(peers, ",")}
	}
	args := []string{"recover", "--config", drill.ConfFile(), "--accept-data-loss"}
	for _, set := range settings(func(*harness.Node) string { return fmt.Sprint("127.0.0.1:", harness.FreePort(x.t)) }) {
		args = append(args, "--set", set)
	}
	ctx, cancel := context.WithTimeout(x.t.Context(), time.Minute)
	defer cancel()
	if out, err := harness.RunTool(ctx, n.Bin, args...); err != nil {
		x.t.Fatalf("recover a copy of node %d: %v: %s", n.ID, err, out)
	}
	drill.Settings = settings((*harness.Node).RaftAddr)
	drill.StartProxy(x.t)
	started := n.Proc
	return func() {
		x.kill(drill.Proc)
		if started.Exited() {
			x.l.fatal("lockstep of node %d ended beside its recovered copy: %v: %s", n.ID, started.Err, harness.Tail(n.LogFile(), 1))
		}
	}, func() bool { return len(drill.LogLines("has made it a cluster of its own")) > 0 }
}

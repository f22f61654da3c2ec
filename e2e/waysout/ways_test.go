//go:build e2e

package waysout

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// restartBroker is the control. No transaction is prepared at the kill, because Kafka 4.3.1 may then skip its markers while it starts.
func (r *run) restartBroker() {
	r.stop(r.workers[0]...)
	harness.WaitFor(r.t, "the markers of the decided transactions", patience, func(ctx context.Context) error {
		req := &kmsg.ListTransactionsRequest{StateFilters: []string{"PrepareCommit", "PrepareAbort"}}
		resp, err := harness.RawCall[*kmsg.ListTransactionsResponse](ctx, r.addr, req)
		if err == nil && (resp.ErrorCode != 0 || len(resp.TransactionStates) > 0) {
			return fmt.Errorf("the broker lists %+v", resp)
		}
		return err
	})

	r.broker.Kill9(r.t)
	r.endDisaster()
	r.broker.Restart(r.t)
}

// recoverSurvivor follows docs/operating/lost-majority.md.
func (r *run) recoverSurvivor() {
	r.loseNodes()
	r.lockstep("recover", "--accept-data-loss", "--config", r.node().ConfFile())
	r.node().StartProxy(r.t)
	r.awaitHealth()
}

// restoreTopics follows docs/operating/deleted-topic.md for every topic.
func (r *run) restoreTopics() {
	topics := slices.Sorted(maps.Keys(partitionCounts))
	r.afterLastPoint(func() {
		r.stopReaders()
		for _, topic := range topics {
			check(r.t, harness.DeleteTopic(r.t.Context(), r.addr, topic))
		}
	})
	r.times.lostAt = time.Now()

	for _, topic := range topics {
		r.said += r.node().Must(r.t, "restore", "--topic", topic, "--yes")
	}
	r.awaitHealth()
}

// restoreSite follows "Restore a lost site" of docs/operating/restore.md.
func (r *run) restoreSite() {
	r.afterLastPoint(func() { r.cluster.Lose(r.node()) })
	r.endDisaster()

	r.cluster.RestartNode(1)
	r.cluster.WaitHealthy()
	r.startEarlyProducer()
	r.said += r.node().Must(r.t, "restore", "--all", "--yes")
	r.awaitHealth()
}

// beginNewCluster follows docs/operating/only-copy.md.
func (r *run) beginNewCluster() {
	r.awaitGokaOffset()
	r.loseNodes()
	r.noteKeptEnds()

	n := r.node()
	check(r.t, os.Rename(n.DataDir(), n.DataDir()+"-aside"))
	check(r.t, os.Mkdir(n.DataDir(), 0o700))
	check(r.t, os.WriteFile(filepath.Join(n.DataDir(), "new-cluster"), nil, 0o600))
	n.Settings = append(n.Settings, "raft.peers=1="+n.RaftAddr(), "topics.adopt=ask")
	n.StartProxy(r.t)
	harness.WaitFor(r.t, "the new cluster", patience, n.Ready)
	r.startEarlyProducer()
	r.lockstep("adopt", "--all", "--abort-open", "--admin", n.AdminAddr())
	r.awaitHealth()
}

// leave follows "Without systemd" of docs/operating/leave.md.
func (r *run) leave() {
	r.endDisaster()
	r.leaveWith("--disconnect-clients")
}

// forceLeave follows "If the node cannot run" of docs/operating/leave.md.
func (r *run) forceLeave() {
	r.awaitGokaOffset()
	r.loseNodes()
	if r.machines == 1 {
		check(r.t, os.RemoveAll(r.node().DataDir()))
	}
	r.leaveWith("--force")
}

// recoverAndLeave leaves when some partitions have records after their gap, and the others have none.
func (r *run) recoverAndLeave() {
	r.recoverSurvivor()
	r.awaitAcknowledgements(r.times.lostAt)
	r.leaveWith("--disconnect-clients")
	if !strings.Contains(r.said, "without a record since a recovery") {
		r.t.Error("lockstep leave has not named the topics whose offsets were only reserved")
	}
}

// leaveWith gives the broker the node's port, so that the running producers find it.
func (r *run) leaveWith(flag string) {
	n := r.node()
	r.lockstep("leave", "--keep-this-broker", "--nodes-only", "--yes", "--config", n.ConfFile(), flag)
	harness.WaitFor(r.t, "the end of the nodes", patience, func(context.Context) error {
		if i := slices.IndexFunc(r.cluster.Nodes, (*harness.Node).Running); i >= 0 {
			return fmt.Errorf("node %d still runs", r.cluster.Nodes[i].ID)
		}
		return nil
	})
	r.noteKeptEnds()
	if r.reusesOffsets {
		for p, offset := range r.offsets {
			r.offsets[p] = min(offset, r.keptEnds[p])
		}
	}

	r.broker.Stop(r.t)
	r.lockstep("leave", "--log-dir", r.broker.DataDir())
	r.broker.Port = n.KafkaPort
	check(r.t, r.broker.WriteProperties())
	r.broker.Restart(r.t)
}

func (r *run) noteKeptEnds() {
	r.keptEnds = make([]int64, partitionCounts[events])
	for p := range r.keptEnds {
		end, err := harness.EndOffset(r.patiently(), r.broker.Addr(), events, int32(p))
		check(r.t, err)
		r.keptEnds[p] = end
	}
}

// loseNodes kills the first node under load, and leaves its broker running. Any other machines go on without it, and are then lost.
func (r *run) loseNodes() {
	// A worker's next transaction commits only after the markers of the one before.
	r.times.safeAt = time.Now()
	r.awaitCommits(2)
	for topic := range partitionCounts {
		r.cluster.WaitBrokersHold([]*harness.Node{r.node()}, topic, r.logEnds(topic))
	}

	check(r.t, r.node().Proc.Kill9())
	r.times.behindAt = time.Now()
	if r.machines > 1 {
		r.consumeLostRecords()
	}
	for _, n := range r.cluster.Others(1) {
		r.cluster.KillNode(n.ID)
	}
	r.endDisaster()
}

// afterLastPoint takes a restore point under load, and lets the applications go on beyond it until the disaster. The store is away
// meanwhile, because the node may take one more point than it was asked for.
func (r *run) afterLastPoint(disaster func()) {
	r.times.safeAt = time.Now()
	r.node().Must(r.t, "backup", "now")
	harness.WithoutStore(r.t, r.store(), func() {
		r.consumeLostRecords()
		disaster()
	})
}

func (r *run) stopReaders() {
	r.stop(r.workers[0]...)
	r.stopConsumer()
}

// endDisaster leaves only the producers running.
func (r *run) endDisaster() {
	r.stopReaders()
	r.times.lostAt = time.Now()
	r.step("the disaster is over")
}

// startEarlyProducer starts a producer in a new cluster that has no topics yet. Java's producer asks for its id at once, but does not
// tell when it has one.
func (r *run) startEarlyProducer() {
	r.startProducer("new")
	harness.Pause(r.t.Context(), 2*time.Second)
}

// lockstep runs a command of the way out, and keeps all that it prints.
func (r *run) lockstep(args ...string) {
	r.t.Helper()
	out, err := harness.RunTool(r.patiently(), r.node().Bin, args...)
	check(r.t, err)
	r.t.Logf("lockstep %s:\n%s", args[0], out)
	r.said += out
}

func (r *run) awaitHealth() {
	r.t.Helper()
	r.node().Must(r.t, "status", "--wait", "2m")
}

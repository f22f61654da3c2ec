//go:build e2e

package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
)

// brokersDelete: the retention is raised while a follower is down, and its broker runs.
var brokersDelete = mutantCase{name: "brokers-delete", seed: eagerEmbedded, settings: func(*harness.Node) []string {
	return []string{"topics.retention_check_interval=500ms"}
}, prepare: func(m *mutantRun) {
	m.age(&agingTopic{name: "aging", first: keepFor(3 * time.Second), last: keepAll})
}, run: func(m *mutantRun) {
	topic := m.d.topics[0]
	f := m.c.Others(m.leader().ID)[0]
	m.kill(f)
	ctx, cancel := context.WithTimeout(m.ctx, topic.first.Age+2*time.Second)
	defer cancel()
	m.d.insist(ctx, topic, keepAll)
	_ = harness.WaitUntil(ctx, 100*time.Millisecond, func(ctx context.Context) error { // a correct product leaves the records
		start, errStart := harness.ListOffset(ctx, f.Broker.Addr(), topic.name, 0, -2)
		end, errEnd := harness.EndOffset(ctx, f.Broker.Addr(), topic.name, 0)
		if start < end {
			return errors.New("the broker has records")
		}
		return errors.Join(errStart, errEnd)
	})
	f.StartProxy(m.t)
}}

// continueCopy: a follower is down while keys are deleted, their tombstones are cleaned, and
// the Raft log goes on.
var continueCopy = mutantCase{name: "continue-copy", quarantine: true, seed: eagerEmbedded, settings: func(n *harness.Node) []string {
	return []string{"recovery.rebuild=auto", "raft.snapshot_bytes=64KiB", "raft.log_retain_bytes=1", "broker.log_dirs=" + n.Broker.DataDir(), "log.level=debug"}
}, prepare: func(m *mutantRun) {
	held := new(pendingKeys)
	topic := &agingTopic{name: "aging", first: check.Settings{Compact: true, Tombstones: time.Second}, keys: held.keys}
	m.age(topic)
	leader := m.leader()
	f := m.c.Others(leader.ID)[0]
	m.kill(f)
	held.released.Store(true)
	for _, n := range m.c.Others(f.ID) {
		r := m.d.readersOf(n, "cleaner", true)[1]
		harness.WaitFor(m.t, "the tombstones to be cleaned", 30*time.Second, func(ctx context.Context) error {
			v, err := r.look(ctx, topic)
			if slices.ContainsFunc(v.records, func(r *kgo.Record) bool { return string(r.Key) == "held-1" }) {
				return fmt.Errorf("the broker of node %d has the key", n.ID)
			}
			return err
		})
		r.conn.Close()
	}
	m.loadEvery(5 * time.Millisecond)
	waitCutPast(m.t, leader)
}, run: func(m *mutantRun) {
	for _, n := range m.c.Nodes {
		if !n.Running() {
			n.StartProxy(m.t)
		}
	}
	m.acks(10)
}}

// age begins to write to a topic from which records leave, and returns when every broker has some.
func (m *mutantRun) age(topic *agingTopic) {
	m.t.Helper()
	m.d = newDeletion(m.l, topic)
	m.d.produce(topic, 40*time.Millisecond)
	m.c.WaitBrokersHold(m.c.Nodes, topic.name, map[int32]int64{0: 10})
}

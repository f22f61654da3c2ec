//go:build e2e

package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

// tombstonesStay is longer than most faults, and short enough for a backup to miss some.
const tombstonesStay = 10 * time.Second

var (
	keepAll      = check.Settings{Delete: true}
	compactOnly  = check.Settings{Compact: true, Tombstones: tombstonesStay}
	shortestKept = keepFor(time.Second)

	// raisedTopic keeps little, except while a node is stopped for that.
	raisedTopic = &agingTopic{name: "chaos-raised", first: keepFor(3 * time.Second), last: shortestKept}
)

func keepFor(age time.Duration) check.Settings { return check.Settings{Delete: true, Age: age} }
func keepBytes(n int) check.Settings           { return check.Settings{Delete: true, Bytes: n} }

// eagerKafka makes Kafka delete and compact within a second, and the nodes abort a transaction as soon after its timeout.
var eagerKafka = []string{"log.retention.check.interval.ms=500", "log.initial.task.delay.ms=500", "log.cleaner.backoff.ms=1000",
	"transaction.abort.timed.out.transaction.cleanup.interval.ms=500",
	"log.cleaner.min.cleanable.ratio=0.001", "log.segment.delete.delay.ms=1000", shares.ShortLocks}

// eagerEmbedded does so for embedded brokers, before they have topics.
func eagerEmbedded(c *harness.Cluster) {
	for _, n := range c.Serving() {
		req := alterRequest(kmsg.ConfigResourceTypeBroker, "", map[string]string{"log.cleaner.backoff.ms": "500"})
		if resp, err := harness.RawRoundTrip(c.T.Context(), n.Broker.Addr(), req); err != nil || !wasAltered(resp) {
			c.T.Fatalf("make the broker of node %d compact: %+v, %v", n.ID, resp, err)
		}
	}
}

// startDeletion begins the load on topics from which records leave, 80 batches a second.
func (x *chaos) startDeletion() {
	if !x.cfg.compacts() {
		x.startFixedDeletion()
		return
	}
	byTime := &agingTopic{name: "chaos-time", first: keepFor(4 * time.Second), last: shortestKept}
	bySize := &agingTopic{name: "chaos-size", first: keepBytes(24 << 10), last: keepBytes(16 << 10), valueBytes: 1000}
	keys := &agingTopic{name: "chaos-keys", first: compactOnly, keys: x.loss.held.keys}
	erased := &agingTopic{name: "chaos-erased", first: compactOnly, last: compactOnly, keys: shortLives}
	// When it compacts, it moves its log start to the first batch that is left: up if the first
	// record is gone, and down if the log started inside a batch.
	if x.cfg.fake() {
		erased.keys, erased.single = uniqueKeys, true
	}
	x.d = newDeletion(x.l, byTime, bySize, keys, erased, raisedTopic)
	for _, topic := range x.d.topics {
		x.d.produce(topic, 80*time.Millisecond)
	}
	x.d.operate(byTime,
		[]chore{{set: keepAll, stay: 2 * time.Second}, {set: shortestKept, stay: time.Second}, {set: keepAll}}, // the usual purge
		[]chore{{set: keepFor(2 * time.Second), stay: 3 * time.Second}, {set: keepFor(time.Hour)}},
		[]chore{{delete: true}, {set: keepFor(4 * time.Second), stay: 3 * time.Second}})
	x.d.operate(bySize,
		[]chore{{set: keepAll, stay: 2 * time.Second}, {set: keepBytes(16 << 10), stay: time.Second}},
		[]chore{{set: keepBytes(64 << 10), stay: 3 * time.Second}})
	erase := []chore{{set: check.Settings{Delete: true, Tombstones: tombstonesStay}, delete: true}, {set: compactOnly, stay: 3 * time.Second}}
	x.d.operate(erased, erase, erase,
		[]chore{{set: check.Settings{Compact: true, Delete: true, Age: 4 * time.Second, Tombstones: tombstonesStay}, stay: 2 * time.Second}, {set: compactOnly}})
}

// startFixedDeletion is startDeletion for brokers that may refuse every change of settings.
func (x *chaos) startFixedDeletion() {
	erased := &agingTopic{name: "chaos-erased", first: keepAll, keys: x.loss.held.keys}
	x.d = newDeletion(x.l, erased, &agingTopic{name: "chaos-time", first: keepFor(3 * time.Second)},
		&agingTopic{name: "chaos-size", first: keepBytes(24 << 10), valueBytes: 1000})
	for _, topic := range x.d.topics {
		x.d.produce(topic, 80*time.Millisecond)
	}
	x.d.operate(erased, []chore{{delete: true}})
}

// deletionNeed is what must leave the logs in a run.
func (c *chaosConfig) deletionNeed() check.Deletion {
	need := check.Deletion{Expired: 1}
	if c.Duration < time.Minute {
		return need
	}
	need = check.Deletion{Expired: 20, Trimmed: 10, Erased: 1, Merged: 10, Scans: 50}
	if c.compacts() {
		need.Compacted, need.Cleaned, need.Changes = 10, 3, 10
		// On a busy machine the cleaners and the checkpoints may take most of a minute.
		need.Missed = harness.BoolInt(c.Duration >= 2*time.Minute && slices.ContainsFunc(c.Steps, func(s step) bool { return s.Kind == restoreBroker }))
	}
	return need
}

// stopAcrossChange stops a node, whose broker runs on, and raises a retention meanwhile.
func (x *chaos) stopAcrossChange(n *harness.Node) (undo func(), landed func() bool) {
	stopped, raised := n.Proc, new(atomic.Bool)
	awaitStop := x.down(syscall.SIGTERM, stopped)
	lasting, over := context.WithCancel(x.d.working)
	x.raises++
	raise := x.raises
	x.d.workers.Go(func() {
		select {
		case <-stopped.Done:
			raised.Store(x.d.insist(lasting, raisedTopic, keepAll))
		case <-lasting.Done():
		}
	})
	return func() {
			awaitStop()
			over()
			// Once the node's copy could be read again.
			x.afterwards(8*time.Second, func() {
				if x.raises == raise {
					x.d.workers.Go(func() { x.d.insist(x.d.working, raisedTopic, raisedTopic.first) })
				}
			})
		}, func() bool {
			return raised.Load() || stopped.Exited() && len(x.active) > 1 // the others may have no majority
		}
}

// loss is what faults have done to the one broker whose data they take. With a second one
// they could take the last good copy.
type loss struct {
	node     *harness.Node
	backup   string         // its directory
	held     pendingKeys    // until the backup has them
	commits  map[int]uint64 // by Raft group: an index after their tombstones
	passed   bool           // the node's checkpoints are beyond those: it replays none of them
	missed   bool           // the backup was restored when it lacked a cleaned tombstone
	outdated bool           // the broker was wiped since, and has made its topics again
	foreign  bool           // such a backup was restored
}

// mayBackUp reports whether there are keys for a backup to keep.
func (x *chaos) mayBackUp() bool { return x.loss.held.written.Load() }

// backUp stops a broker, and copies its data before it starts again.
func (x *chaos) backUp(n *harness.Node) (undo func(), landed func() bool) {
	began := time.Now()
	awaitStop := x.down(syscall.SIGTERM, n.Broker.Proc)
	return func() {
		awaitStop()
		x.loss.backup, x.loss.outdated = n.Broker.Dir+"/backup", false
		x.replace(x.loss.backup, n.Broker.DataDir())
		x.log.Add(check.Event{Kind: check.Backup, Node: n.ID, Lasts: time.Since(began)})
		x.loss.held.released.Store(true)
		x.watchLog()
	}, awaited
}

// mayRestore reports whether there is a backup, and it lacks a tombstone that neither the peers
// nor the Raft log can supply. In the last third any backup will do, so that the broker has
// time to catch up.
func (x *chaos) mayRestore() bool {
	if x.loss.backup == "" {
		return false
	}
	return x.logPassed() && (!x.cfg.compacts() || x.d.missed(x.loss.node) > 0) || time.Since(x.began) > x.cfg.Duration*2/3
}

// watchLog asks logPassed until it says yes, so that it knows of the tombstones early.
func (x *chaos) watchLog() {
	if !x.logPassed() {
		x.afterwards(time.Second, x.watchLog)
	}
}

// logPassed reports whether the node with the backup has checkpoints after the tombstones of
// the held keys.
func (x *chaos) logPassed() bool {
	l := &x.loss
	if l.passed || !l.held.deleted.Load() {
		return l.passed
	}
	ctx, cancel := context.WithTimeout(x.t.Context(), 300*time.Millisecond)
	defer cancel()
	s, err := l.node.Status(ctx)
	if err != nil {
		return false
	}
	commits, passed := map[int]uint64{}, 0
	for _, g := range s.Groups {
		for _, m := range g.Members {
			commits[g.Group] = max(commits[g.Group], m.CommitIndex)
			passed += harness.BoolInt(m.Node == l.node.ID && l.commits != nil && m.TrustedIndex >= l.commits[g.Group])
		}
	}
	if l.commits == nil && len(s.Leaders()) == len(s.Groups) {
		l.commits = commits
	}
	l.passed = passed > 0 && passed == len(s.Groups)
	return l.passed
}

// restore stops a broker, and starts it from its backup.
func (x *chaos) restore(n *harness.Node) (undo func(), landed func() bool) {
	awaitStop := x.down(syscall.SIGTERM, n.Broker.Proc)
	return func() {
		awaitStop()
		x.replace(n.Broker.DataDir(), x.loss.backup)
		x.loss.foreign = x.loss.foreign || x.loss.outdated
		if x.loss.passed { // else it has missed nothing
			x.loss.missed = x.loss.missed || x.d.missed(n) > 0
			x.log.Add(check.Event{Kind: check.Restore, Node: n.ID})
		}
	}, awaited
}

// restoreAfterCleaning restores the backup in the healed cluster, if the schedule's restore came too early: other faults can
// hold back the checkpoints and the cleaners until then.
func (x *chaos) restoreAfterCleaning() {
	if x.cfg.deletionNeed().Missed == 0 || x.loss.backup == "" || x.loss.missed {
		return
	}

	ctx, cancel := context.WithTimeout(x.t.Context(), healWithin)
	defer cancel()
	for !x.logPassed() || x.d.missed(x.loss.node) == 0 {
		if !harness.Pause(ctx, time.Second) {
			return // the verdict names what is missing
		}
	}

	x.t.Logf("%s on node %d, now that its backup has missed a tombstone", restoreBroker, x.loss.node.ID)
	finish, _ := x.restore(x.loss.node)
	finish()
	x.revive(x.loss.node)

	x.heal()
}

// awaited says of a fault that it landed, because its undo fails unless it has.
func awaited() bool { return true }

func (x *chaos) replace(dir, by string) {
	if err := errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(by))); err != nil {
		x.t.Fatal(err)
	}
}

// quarantines returns the lines of the nodes' logs about quarantines that no fault explains. A
// copy of a compacted topic is rebuilt if it missed a tombstone.
func (x *chaos) quarantines() (lines []string) {
	for _, n := range x.c.Nodes {
		all := n.LogLines("partition quarantined")
		if len(all) > 0 {
			x.t.Logf("node %d quarantined %d partitions, first: %s", n.ID, len(all), all[0])
		}
		if n != x.loss.node || !x.loss.foreign {
			lines = append(lines, slices.DeleteFunc(all, x.d.compacted)...)
		}
	}
	return lines
}

// names reports whether a line of a node's log is about a topic.
func names(line, topic string) bool { return strings.Contains(line, fmt.Sprintf(" topic=%s ", topic)) }

package apply

import (
	"context"
	"errors"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/watch"
)

// A replica returns when the broker gets earlier files back, for example from a remounted volume (topics/returned.go). Like any
// lagging replica, it is brought up to date from the Raft log or a peer. It is served only after all of it has been compared with
// the committed hashes.
//
// The replica catches up before it is compared, for two reasons. Only the committed log end has a hash that covers every batch,
// and a long comparison must not hold back the Raft group's checkpoint.

// storedReturn is what a partition must remember about its replica's newest return.
type storedReturn struct {
	// Returns is the value of topics.Binding.Returns that the lane has handled. While it is lower than the binding's value, the
	// partition's quarantine and notes describe the replica that was replaced.
	Returns uint64 `json:"returns,omitempty"`
	// Uncompared says that the replica has not passed the comparison yet.
	Uncompared bool `json:"uncompared,omitempty"`
	// Fault is the reason for which the replica was quarantined when its files disappeared.
	Fault string `json:"fault,omitempty"`
	// Suspect says that a quarantined replica disappeared, and that its return could not be detected by its topic id.
	Suspect bool `json:"suspect,omitempty"`
}

// comparison is the state of a returned replica's comparison on one connection. The lane's mu guards it.
type comparison struct{ begun, passed bool }

// replicaNotes returns the notes about the replicas of a bound topic, which another topic is about to replace.
func (n *notes) replicaNotes(topic uint64, b topics.Binding) map[int32]topics.ReplicaNotes {
	all := make(map[int32]topics.ReplicaNotes)
	for _, tp := range n.notedPartitions(topic, b) {
		if notes := n.ofReplica(tp, b); notes != (topics.ReplicaNotes{}) {
			all[tp.Partition] = notes
		}
	}
	return all
}

// notedPartitions returns the partitions of a topic that may have notes, some of them more than once. It does not ask the lanes:
// after a restart, not every Raft group has opened its partitions yet.
func (n *notes) notedPartitions(topic uint64, b topics.Binding) []fsm.TP {
	all := n.quarantines.OfTopic(topic)
	for tp := range n.flat.All() {
		if tp.Topic == topic {
			all = append(all, tp)
		}
	}
	for tp := range n.uncomparedKeys.All() {
		if tp.Topic == topic {
			all = append(all, tp)
		}
	}
	for _, former := range b.FormerNotes {
		for partition := range former.Partitions {
			all = append(all, fsm.TP{Topic: topic, Partition: partition})
		}
	}
	return all
}

func (n *notes) ofReplica(tp fsm.TP, b topics.Binding) topics.ReplicaNotes {
	stored, _ := n.returned.Get(tp)
	if stored.Returns != b.Returns { // the replica is being replaced again before its lane has handled its return
		return b.NotesAtReturn(tp.Partition)
	}

	notes := topics.ReplicaNotes{Fault: stored.Fault, Unproved: n.uncomparedKeys.Has(tp)}
	notes.FlatEnd, _ = n.flat.Get(tp)
	if q, found := n.quarantines.Get(tp); found && !topics.IsAboutUnboundTopic(q.Reason) {
		notes.Fault = q.Reason
	}
	return notes
}

// editReturn changes the partition's storedReturn. Other goroutines may call it only while the lane is quarantined.
func (l *lane) editReturn(edit func(*storedReturn)) error {
	old, _ := l.a.notes.returned.Get(l.tp)
	stored := old
	edit(&stored)
	if stored == old {
		return nil
	}

	if err := l.a.notes.returned.PutTogether(l.tp, stored); err != nil {
		return fmt.Errorf("store that a replica has returned (check the disk of data_dir): %w", err)
	}
	return nil
}

// followBinding restarts the lane at the checkpoint if an earlier replica has been bound again, and restores the notes that were
// kept about that replica. The lane holds a permit to append.
func (p *pipe) followBinding() error {
	l := p.l
	b, _ := l.a.topics.Binding(l.tp.Topic)
	if stored, _ := l.a.notes.returned.Get(l.tp); stored.Returns == b.Returns {
		return nil
	}
	p.startOver()

	notes := b.NotesAtReturn(l.tp.Partition)
	if err := l.setFlatEnd(int64(notes.FlatEnd)); err != nil {
		return err
	}
	noteKeys := l.forgetGaps // the noted gaps belong to the replica that has just been replaced
	if notes.Unproved {
		noteKeys = l.noteGap
	}
	if err := noteKeys(); err != nil {
		return err
	}

	return l.editReturn(func(s *storedReturn) {
		*s = storedReturn{Returns: b.Returns, Uncompared: true, Fault: notes.Fault}
	})
}

// checkReturn decides whether the log that a new connection has found must be compared before it is served.
func (conn *connection) checkReturn() error {
	p, l := conn.p, conn.p.l

	// Files may also return under the same topic id, as with ZooKeeper, or without an id. The only sign is then a log that is
	// longer than what the lane has sent. The lane must restart, or its copy would wait forever for batches that the broker has.
	l.mu.Lock()
	grown := l.copying.target > 0 && conn.end > p.sentEnd
	l.mu.Unlock()

	err := l.editReturn(func(s *storedReturn) {
		s.Uncompared = s.Uncompared || grown
		if conn.end == 0 {
			s.Uncompared, s.Fault = false, ""
		}
	})
	if err != nil {
		return err
	}
	if grown {
		p.startOver()
	}

	stored, _ := l.a.notes.returned.Get(l.tp)
	if stored.Fault != "" {
		return &repair.QuarantineError{Reason: stored.Fault}
	}

	returned := (stored.Uncompared || stored.Suspect) && conn.end > 0
	if returned { // the stored trust was earned by the files that have just been replaced
		if err := l.copying.trust.MarkCopied(); err != nil {
			return err
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.copying.comparison = nil
	if returned && l.a.scrubber != nil && l.a.fetcher != nil {
		l.copying.comparison = new(comparison)
	}
	return nil
}

// advanceComparison begins the comparison in the background once nothing is left to copy, and stores that it has passed. ctx
// ends with the lane's connection.
func (l *lane) advanceComparison(ctx context.Context) error {
	l.mu.Lock()
	c := l.copying.comparison
	passed := c != nil && c.passed
	if c != nil && !c.begun && l.progress.acked >= l.copying.target {
		c.begun = true
		l.a.wg.Go(func() { l.compare(ctx, c) })
	}
	if passed {
		l.copying.comparison = nil
	}
	l.mu.Unlock()

	if !passed {
		return nil
	}
	l.a.log.Info("a replica that has returned matches the committed log", "topic", l.name, "partition", l.tp.Partition)
	return l.editReturn(func(s *storedReturn) { s.Uncompared, s.Suspect = false, false })
}

func (l *lane) compare(ctx context.Context, c *comparison) {
	err := l.a.fetcher.CompareLog(ctx, l.a.scrubber, repairLane{l})
	if ctx.Err() != nil {
		return // the next connection may have other files
	}
	if err != nil {
		l.startQuarantine(err.Error())
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	c.passed = true
	watch.Signal(l.requests.wake)
}

// releaseReturned ends those quarantines of a topic that concern a different replica from the one that the broker has now.
func (a *Applier) releaseReturned(ctx context.Context, topic uint64) error {
	bound := false
	for _, l := range a.lanesOf(topic) {
		if !l.isQuarantined() || bound && !l.quarantinesAnotherReplica() {
			continue
		}

		permit, err := a.topics.Ensure(ctx, l.tp)
		if _, foreign := errors.AsType[*repair.QuarantineError](err); foreign {
			return nil
		}
		if err != nil {
			return err
		}
		bound = true

		err = l.releaseIfReturned()
		permit.Release()
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *lane) quarantinesAnotherReplica() bool {
	b, _ := l.a.topics.Binding(l.tp.Topic)
	stored, _ := l.a.notes.returned.Get(l.tp)
	q, found := l.a.notes.quarantines.Get(l.tp)
	return found && (stored.Returns != b.Returns || topics.IsAboutUnboundTopic(q.Reason))
}

func (l *lane) releaseIfReturned() error {
	if !l.quarantinesAnotherReplica() || l.a.notes.quarantines.Rebuilding(l.tp.Topic) {
		return nil
	}

	if err := l.editReturn(func(s *storedReturn) { s.Uncompared = true }); err != nil {
		return err
	}
	if _, err := l.a.notes.quarantines.End(l.tp); err != nil {
		return err
	}

	l.a.log.Info("this node's replica has returned to the broker: ending the quarantine, and comparing the replica with the committed log",
		"topic", l.name, "partition", l.tp.Partition)
	l.endQuarantine()
	return nil
}

// noteVanished is called before a quarantine ends because the broker has lost the replica. If the replica's return could not be
// detected by its topic id, the lane must compare the next log that it finds in full.
func (l *lane) noteVanished() error {
	b, _ := l.a.topics.Binding(l.tp.Topic)
	q, found := l.a.notes.quarantines.Get(l.tp)
	if !found || b.RemembersQuarantine(l.tp.Partition, q.Reason) {
		return nil
	}
	return l.editReturn(func(s *storedReturn) { s.Suspect = true })
}

package apply

import (
	"context"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/advice"
)

func (r repairLane) Trust() *repair.ReplicaTrust { return r.l.copying.trust }

// OnlyHere returns the offsets of the last records of keys that only the local broker may have. Any goroutine may call it after
// Open.
func (a *Applier) OnlyHere(ctx context.Context, tp fsm.TP) (*repair.Offsets, error) {
	l := a.lane(tp)
	if l == nil || a.fetcher == nil {
		return new(repair.Offsets), nil
	}

	// A replica whose files have returned never counts as stale, because the peers compared their keys without those files.
	stored, _ := a.notes.returned.Get(tp)
	stale := repair.CauseOf(l.quarantineReason()) == repair.CauseOutdated && stored.Returns == 0

	return a.fetcher.OnlyHere(ctx, repairLane{l}, stale)
}

// conflicts returns the key conflicts of the partitions that this node hosts.
func (a *Applier) conflicts() (all []repair.KeyConflict) {
	if a.notes.conflicts == nil { // status is read before Open too
		return nil
	}

	for _, c := range a.notes.conflicts.All() {
		all = append(all, c.KeyConflict)
	}
	return slices.DeleteFunc(all, func(c repair.KeyConflict) bool {
		return a.lane(c.TP()) == nil || a.cfg.Away != nil && a.cfg.Away(c.TP())
	})
}

// conflictOf says why only an operator may rebuild a topic. It is empty if the topic has no conflict.
func (a *Applier) conflictOf(topic uint64) string {
	if !slices.ContainsFunc(a.conflicts(), func(c repair.KeyConflict) bool { return c.TopicID == topic }) {
		return ""
	}
	return "the brokers differ in the last values of its keys, and a rebuild would discard this broker's values" +
		advice.Next + "keep all brokers' files, and decide which is right, as in docs/operating/quarantine.md#key-conflicts"
}

// QuarantineConflicts resolves a topic's key conflicts in favor of the other brokers, by quarantining the local replicas. If it
// has quarantined a replica, it returns the topic's id. Any goroutine may call it after Open.
func (a *Applier) QuarantineConflicts(topic string) (id uint64, quarantined bool) {
	copies, _ := a.fetcher.(*repair.Fetcher)
	for _, c := range a.conflicts() {
		if l := a.lane(c.TP()); c.Topic == topic && l != nil && copies != nil && copies.ResolveAgainstLocal(repairLane{l}) {
			id, quarantined = c.TopicID, true
		}
	}
	return id, quarantined
}

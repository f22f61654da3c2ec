package raftnode

import (
	"context"
	"errors"
	"fmt"
	"sort"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/raft/futures"
)

// A Raft log contains records, including ones that have since been deleted from their topics. The log is therefore trimmed by age as
// well as by size.
//
// Retention.LogMaxAge is divided into ageSteps steps, which are hours by default. An entry stays on disk until its whole segment is
// deleted. The first append after segmentSteps seals the segment, and PadLog ensures such an append within two steps. The segment's
// last entry is then trimmed within trimSteps. The total is 22 steps, which leaves a margin of two.
const (
	ageSteps     = 24
	segmentSteps = 6
	keepSteps    = 12 // younger entries are not trimmed by age
	trimSteps    = 14 // an entry of this age causes a snapshot
)

// bootstrapIndex is the index of the entry with the initial configuration. That entry has no append time.
const bootstrapIndex = 1

// padTimeout bounds the wait for one entry of padding.
const padTimeout = 5 * time.Second

// ErrLogOverdue means that a log must keep entries for longer than Retention.LogMaxAge.
var ErrLogOverdue = errors.New("the raft log has entries that are older than raft.log_max_age")

func (r Retention) ageStep() time.Duration { return r.LogMaxAge / ageSteps }

// ExpiryStep is the longest time that may pass between two calls of PadLog, ExpireLog or EraseLog.
func (g *Group) ExpiryStep() time.Duration { return g.n.cfg.Retention.ageStep() }

// PadLog appends entries without records to an idle log. Otherwise the last records would stay on disk forever, because the newest
// entries are never trimmed and only an append seals a segment. This node must be a server of the group.
func (g *Group) PadLog(ctx context.Context) error {
	i := g.running.Load()
	if i == nil {
		return nil
	}

	// A follower waits twice as long, so that normally the leader pads the log. The follower cannot rely on the leader, which may
	// have settings that need less padding.
	minAge := g.ExpiryStep()
	if g.Leading.Get() == nil {
		minAge *= 2
	}

	disk := i.stores.disk
	needed := disk.floor.Margin() + 1
	if disk.ageOfLast(needed) < minAge {
		return nil
	}

	for range needed {
		if err := g.pad(ctx); err != nil {
			return err
		}
	}
	return nil
}

// pad commits a command that is harmless at any time. Raft's own empty entries would move no checkpoint.
func (g *Group) pad(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, padTimeout)
	defer cancel()
	_, err := g.n.Submit(ctx, g.ID, fsm.Control(fsm.KindExpireProducers, fsm.ExpireProducers{}))
	return err
}

// ExpireLog trims old entries. Every broker of the group must have the entries up to durable on disk.
func (g *Group) ExpireLog(ctx context.Context, durable uint64) error {
	i := g.running.Load()
	if i == nil {
		return nil
	}
	disk := i.stores.disk
	step := g.ExpiryStep()
	if disk.oldestAge() < trimSteps*step {
		return nil
	}

	first, last := disk.sizes.Span()
	old := sort.Search(int(last-first), func(n int) bool { return disk.age(first+uint64(n)) < keepSteps*step })
	if upTo := min(first+uint64(old)-1, g.expiryLimit(disk, durable)); old > 0 && upTo >= first {
		if err := i.snapshotAndTrim(ctx, upTo); err != nil {
			return err
		}
	}

	if disk.oldestAge() > ageSteps*step {
		return ErrLogOverdue
	}
	return nil
}

// EraseLog overwrites trimmed entries, if the store does not delete their files.
func (g *Group) EraseLog(ctx context.Context) error {
	i := g.running.Load()
	if i == nil || i.stores.erase == nil {
		return nil
	}
	return i.stores.erase(ctx)
}

// SnapshotForNewServer makes the next server that this leader adds start from a snapshot, so that the server does not receive
// deleted records from the log. The new server's broker must then copy the records from the other brokers, so the method does
// nothing unless their replicas are complete. durable has the same meaning as for ExpireLog.
func (g *Group) SnapshotForNewServer(ctx context.Context, durable uint64) error {
	i := g.running.Load()
	if i == nil || g.expiryLimit(i.stores.disk, durable) < bootstrapIndex {
		return nil
	}

	// Raft takes no snapshot while the last entry is a change of configuration.
	if err := g.pad(ctx); err != nil {
		return err
	}
	// Raft sends its newest snapshot if a follower needs any trimmed entry, so trimming the first entry is enough.
	return i.snapshotAndTrim(ctx, bootstrapIndex)
}

// expiryLimit returns the highest index that no broker needs. The entry at durable stays, because Raft needs its term to send
// the next one.
func (g *Group) expiryLimit(disk *guardedLog, durable uint64) uint64 {
	if !g.machine.witness {
		durable = min(durable, g.CheckpointIndex())
	}
	return min(max(durable, 1)-1, disk.floor.TrimLimit())
}

// snapshotAndTrim takes a snapshot, after which Raft trims the log. It takes a second snapshot if the previous one, which is kept,
// still needs the entries.
func (i *instance) snapshotAndTrim(ctx context.Context, upTo uint64) error {
	i.stores.disk.expired.Set(upTo)

	for range 2 {
		if err := futures.Await(ctx, func() raft.Future { return i.raft.Snapshot() }); err != nil {
			return fmt.Errorf("take a snapshot: %w", err)
		}
		if i.stores.snaps.TrimLimit() >= upTo {
			break
		}
	}
	return nil
}

// age returns how long ago a leader appended an entry, 0 if the log does not have it. A time in the future counts like one in the
// past, so that a wrong clock cannot keep the log for years. Trimming early loses nothing.
func (s *guardedLog) age(index uint64) time.Duration {
	var l raft.Log
	if s.read(index, &l) != nil {
		return 0
	}
	return time.Since(l.AppendedAt).Abs()
}

// ageOfLast returns the age of the oldest among the last n entries. A log that began with a leader's snapshot may have fewer.
func (s *guardedLog) ageOfLast(n uint64) time.Duration {
	first, last := s.sizes.Span()
	if last < first+n {
		return s.oldestAge()
	}
	return s.age(last + 1 - n)
}

func (s *guardedLog) oldestAge() time.Duration {
	first, _ := s.sizes.Span()
	return s.age(max(first, bootstrapIndex+1))
}

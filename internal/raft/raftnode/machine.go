package raftnode

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/raft/proposer"
	"lockstep/internal/raft/raftnode/logsize"
	"lockstep/internal/raft/raftnode/snapstore"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
)

// machine is a group's raft.FSM. It also holds the checkpoint: an older state, whose entries the broker has flushed. It never
// writes to the broker or waits for it; the applier does that, and reads the log itself.
type machine struct {
	group   uint32
	fatal   func(error)
	stopped <-chan struct{}

	applied    watch.Index // the last entry with commands that was applied
	outcomes   proposer.Outcomes
	checkpoint checkpoint
	merged     mergeCounts
	changes    changes
	trust      trust
	received   leaderSnapshots

	mu    sync.RWMutex // guards state
	state *fsm.Group

	// Set before Raft starts.
	log         hclog.Logger
	incarnation string
	witness     bool          // the node has no broker, and so no applier
	logs        raft.LogStore // as the applier reads it
	disk        atomic.Pointer[guardedLog]
	limit       int64           // bytes that the log may hold after the checkpoint
	onProgress  func(bytes int) // called with the bytes applied, or 0 when the checkpoint moved; never waits
	onRefused   func(fsm.TP)    // called when a committed batch was rejected or truncated
}

// leaderSnapshots tracks the snapshots that leaders send.
type leaderSnapshots struct {
	installs watch.Index   // counts them
	incoming atomic.Uint64 // index of one that is on disk and not restored yet
}

// changes lets others watch the state machine for changes.
type changes struct {
	partitions watch.Index  // see versions
	catalog    watch.Index  // see versions
	atMs       atomic.Int64 // this node's time; set with machine.mu held

	onGrowth    atomic.Pointer[func(bytes int)]
	onDecisions atomic.Pointer[func(state *fsm.Group, replaced bool)]
}

func newMachine(group uint32, fatal func(error), stopped <-chan struct{}) *machine {
	return &machine{group: group, state: fsm.NewGroup(group), fatal: fatal, stopped: stopped, log: hclog.NewNullLogger(),
		onProgress: func(int) {}, onRefused: func(fsm.TP) {}}
}

// Apply implements raft.FSM. Only Raft's FSM goroutine calls it. If this build cannot read
// an entry, the node stops, and Apply waits for that: no later entry may be applied.
func (m *machine) Apply(l *raft.Log) any {
	failpoint.Hit(failpoint.ApplyBefore)
	m.mu.RLock()
	m.trust.digests.BeforeEntry(m.state, l.Index, l.AppendedAt)
	m.mu.RUnlock()

	m.mu.Lock()
	results, err := m.state.ApplyInTerm(l.Term, l.Index, l.Data)
	m.noteDecisions(results, false)
	growth := m.state.Growth
	versions := m.versions()
	m.changes.atMs.Store(time.Now().UnixMilli())
	m.mu.Unlock()
	if err != nil {
		m.fatal(err)
		<-m.stopped
		return nil
	}
	m.noteMerges(results)
	m.changes.noteGrowth(growth)
	m.outcomes.NoteApplied(l.Index, l.Term, results)
	m.publish(l.Index, versions)
	m.onProgress(len(l.Data) + logsize.EntryOverhead)
	failpoint.Hit(failpoint.ApplyAfter)
	return results
}

// mergeCounts counts applied merged batches, their parts, and duplicate parts.
type mergeCounts struct{ batches, parts, repeats atomic.Int64 }

// noteMerges counts merged batches, and reports the partitions where merging must pause after a rejected batch. Followers do
// that too, because they may be the leader when the producers retry.
func (m *machine) noteMerges(results []fsm.Result) {
	for i := range results {
		switch r := &results[i]; {
		case r.Kind == fsm.KindTruncate && r.Verdict == fsm.Done,
			r.Kind == fsm.KindAppendMerged && r.Code == kerr.CorruptMessage.Code:
			m.onRefused(r.TP)
		case r.PartCount > 0:
			failpoint.Hit(failpoint.MergedApplied)
			m.merged.batches.Add(1)
			m.merged.parts.Add(int64(r.PartCount))
			for _, part := range r.Parts {
				if part.Verdict == fsm.Duplicate {
					m.merged.repeats.Add(1)
				}
			}
		}
	}
}

// versions are fsm.Group.PartitionsVersion and fsm.Catalog.Version. Their high bits count the replacements of the state, so that
// they increase even if a replacement has lower versions.
type versions struct{ partitions, catalog uint64 }

// versions is called with m.mu held.
func (m *machine) versions() versions {
	raised := m.trust.replaced.Load() << 48
	v := versions{partitions: raised + m.state.PartitionsVersion}
	if c := m.state.Catalog; c != nil {
		v.catalog = raised + c.Version
	}
	return v
}

// publish wakes the goroutines that wait for index, or for a change.
func (m *machine) publish(index uint64, v versions) {
	m.applied.Set(index)
	m.changes.partitions.Set(v.partitions)
	m.changes.catalog.Set(v.catalog)
}

// setState is called with m.mu held.
func (m *machine) setState(state *fsm.Group) {
	m.state = state
	m.noteDecisions(nil, true)
	m.trust.digests.Clear()
	m.changes.atMs.Store(time.Now().UnixMilli())
}

// read calls f with the state, which f must neither keep nor change.
func (m *machine) read(f func(*fsm.Group)) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	f(m.state)
}

// Snapshot implements raft.FSM.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	m.mu.RLock()
	defer m.mu.RUnlock() // Group.ReplaceState changes the state and the checkpoint together
	index := m.state.Index
	state := m.state.Encode()
	if m.witness { // without a broker, the checkpoint can be the current state
		m.checkpoint.advance(index, state)
	}
	checkpointIndex, checkpoint := m.checkpoint.get()
	if checkpoint == nil {
		checkpoint = fsm.NewGroup(m.group).Encode()
	}
	m.checkpoint.snapshotSize.Store(int64(len(state) + len(checkpoint)))
	return &snapstore.Snapshot{Index: index, CheckpointIndex: checkpointIndex, Incarnation: m.incarnation, State: state, Checkpoint: checkpoint}, nil
}

// Restore implements raft.FSM. Raft calls it at startup, and when a leader has sent a snapshot. The checkpoint in another node's
// snapshot says nothing about this node's broker. In that case the snapshot's current state becomes the checkpoint, and the applier
// copies the broker's missing records from a peer.
func (m *machine) Restore(r io.ReadCloser) error {
	snap, err := snapstore.Read(r)
	if err = errors.Join(err, r.Close()); err != nil {
		return err
	}
	state, err := fsm.DecodeGroup(snap.State)
	if err != nil {
		return fmt.Errorf("restore the state machine: %w", err)
	}
	if state.ID != m.group {
		return fmt.Errorf("restore Raft group %d: the snapshot is of Raft group %d: %w", m.group, state.ID, snapstore.ErrDamaged)
	}
	installed := m.received.incoming.Swap(0)
	if installed != 0 {
		if err := errors.Join(m.checkContinued(state), m.replaceLog(installed)); err != nil {
			return err
		}
	}
	index := snap.CheckpointIndex
	checkpoint := snap.Checkpoint
	switch {
	case snap.Incarnation != m.incarnation || installed != 0:
		index = snap.Index
		checkpoint = snap.State
	case !m.logReaches(index, snap.Index):
		m.log.Warn("the raft log does not reach back to the checkpoint: the broker is compared with its peers", "tail", index, "snapshot", snap.Index)
		index = snap.Index
		checkpoint = snap.State
	default:
		if _, err := fsm.DecodeGroup(checkpoint); err != nil {
			return fmt.Errorf("restore the checkpoint: %w", err)
		}
	}
	m.mu.Lock()
	m.setState(state)
	m.checkpoint.set(index, checkpoint)
	versions := m.versions()
	m.mu.Unlock()
	if installed != 0 {
		m.received.installs.Set(m.received.installs.Get() + 1)
	}
	m.checkpoint.snapshotSize.Store(int64(len(snap.State) + len(checkpoint)))
	m.outcomes.NoteRestored(snap.Index)
	m.publish(snap.Index, versions)
	m.onProgress(0)
	return nil
}

// checkContinued reports a divergence if the state of a leader's snapshot cannot have followed from this node's state.
func (m *machine) checkContinued(later *fsm.Group) error {
	var contradicted []fsm.TP
	m.read(func(s *fsm.Group) { contradicted = s.ContradictedBy(later) })
	if len(contradicted) == 0 {
		return nil
	}

	reason := fmt.Sprintf("it has applied records that the leader's snapshot at index %d does not have", later.Index)
	return m.trust.onContradiction(reason, fsm.Difference{Partitions: contradicted})
}

// logReaches reports whether the log has the entries between the checkpoint and the state
// of a snapshot.
func (m *machine) logReaches(checkpoint, state uint64) bool {
	disk := m.disk.Load()
	if checkpoint == state || disk == nil {
		return true
	}
	first, err := disk.FirstIndex()
	return err == nil && first != 0 && first <= checkpoint+1
}

// replaceLog lets Raft delete the whole log after a leader's snapshot was installed. If the
// log is empty, Raft deletes nothing, and the gap is recorded here.
func (m *machine) replaceLog(index uint64) error {
	disk := m.disk.Load()
	switch last, err := disk.LastIndex(); {
	case err != nil:
		return fmt.Errorf("read the last index of the log that a snapshot replaces: %w", err)
	case last == 0:
		return disk.recordGap(m.applied.Get(), index)
	}
	disk.replacedUpTo.Store(index)
	return nil
}

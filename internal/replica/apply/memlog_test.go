package apply

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
)

// memLog is a committed log in memory, with a checkpoint. It trims itself up to the checkpoint
// as early as it may.
type memLog struct {
	suspended watch.Value[bool]

	group   uint32
	applied watch.Index
	rebased watch.Index
	read    atomic.Int64 // bytes

	mu      sync.Mutex
	entries [][]byte // of index 1 on; nil is one of Raft's own
	first   uint64   // entries before it were deleted
	keep    bool     // do not trim
	base    []byte   // nil: of index 0
	tail    uint64   // index of the checkpoint
	trusted []uint64 // indexes of SetCheckpoint
	limit   int64
	durable []byte      // the checkpoint that a restart finds, if it is not the newest
	gaps    [][2]uint64 // a leader's snapshot replaced the entries after the first, up to the second
}

var errGoneHere = errors.New("entry was deleted")

func (l *memLog) Applied() *watch.Index { return &l.applied }

func (l *memLog) Suspended() *watch.Value[bool]    { return &l.suspended }
func (l *memLog) SnapshotsInstalled() *watch.Index { return &l.rebased }

func (l *memLog) Never(index uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.ContainsFunc(l.gaps, func(g [2]uint64) bool { return g[0] < index && index <= g[1] })
}

func (l *memLog) Missing() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.gaps) == 0 {
		return 0
	}
	return l.gaps[len(l.gaps)-1][1]
}

func (l *memLog) Checkpoint() (*fsm.Group, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.base == nil {
		return fsm.NewGroup(l.group), nil
	}
	return fsm.DecodeGroup(l.base)
}

func (l *memLog) SetCheckpoint(index uint64, state []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tail >= index {
		return // a leader's snapshot is newer
	}
	l.base, l.tail = state, index
	l.trusted = append(l.trusted, index)
	if !l.keep {
		l.first = index + 1
	}
}

func (l *memLog) Gone(err error) bool { return errors.Is(err, errGoneHere) }

func (l *memLog) Bytes() (held, limit int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := max(l.first, 1) - 1; i < uint64(len(l.entries)); i++ {
		held += int64(len(l.entries[i]))
	}
	return held, l.limit
}

func (l *memLog) First() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.first
}

func (l *memLog) Entry(index uint64) ([]byte, error) {
	data, err := l.entry(index)
	l.read.Add(int64(len(data)))
	return data, err
}

func (l *memLog) EntryPart(index uint64, at int, into []byte) bool {
	data, err := l.entry(index)
	if err != nil {
		return false
	}
	l.read.Add(int64(copy(into, data[at:])))
	return true
}

func (l *memLog) entry(index uint64) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case index == 0 || index > l.applied.Get():
		return nil, fmt.Errorf("entry %d is not applied", index)
	case index < l.first:
		return nil, errGoneHere
	}
	return l.entries[index-1], nil
}

func (l *memLog) add(data []byte) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, data)
	return uint64(len(l.entries))
}

// install replaces the log with a leader's snapshot of the head's state.
func (l *memLog) install(head *fsm.Group) {
	l.mu.Lock()
	l.gaps = append(l.gaps, [2]uint64{l.applied.Get(), head.Index})
	l.base, l.tail, l.first = head.Encode(), head.Index, uint64(len(l.entries))+1
	l.mu.Unlock()
	l.rebased.Set(l.rebased.Get() + 1)
	l.applied.Set(head.Index)
}

// snapshot makes the checkpoint durable, and trims the log.
func (l *memLog) snapshot(t *testing.T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.base == nil {
		return
	}
	g, err := fsm.DecodeGroup(l.base)
	if err != nil {
		t.Fatal(err)
	}
	l.durable, l.first = l.base, g.Index+1
}

// reboot restores the durable checkpoint.
func (l *memLog) reboot() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.base, l.tail = l.durable, max(l.first, 1)-1
}

func (l *memLog) trusts() []uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.trusted)
}

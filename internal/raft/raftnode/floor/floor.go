package floor

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/internal/sys/watch"
)

// Keys in the group's stable store.
const (
	checkpointsKey = "lockstep-floor"
	baseKey        = "lockstep-log-base"
)

// saveEvery is how often a rising floor is persisted. A stale floor is safe: it only retains more log.
const saveEvery = 2 * time.Second

// Floor holds the checkpoints that limit the trimming of a Raft log. It is immutable.
type Floor struct {
	// Checkpoints has the newest known checkpoint of each node that the log waits for.
	Checkpoints map[int32]uint64
	// Limit is the smallest limit of a voter's log, in bytes; 0: none is known.
	Limit int64
}

// Index is the lowest checkpoint, 0 if none is known.
func (f *Floor) Index() uint64 {
	if len(f.Checkpoints) == 0 {
		return 0
	}
	return slices.Min(slices.Collect(maps.Values(f.Checkpoints)))
}

// Update is the input of Keeper.Note: what a node knows of the others now.
type Update struct {
	// Awaited are the nodes that the log must wait for; none without a witness.
	Awaited []int32
	// Current is set if Awaited is from the newest catalog. Only then is a node dropped from the floor: a stale catalog may not list
	// the witness yet, or still show the node as excused.
	Current bool
	// Checkpoints may be old, and need not have every node.
	Checkpoints map[int32]uint64
	Limit       int64
}

// Store is a group's stable store.
type Store interface {
	// Get returns nil for a key that was never set.
	Get(key string) []byte
	Set(key string, value []byte) error
}

// base is the last entry of the newest snapshot that a leader sent.
type base struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}

// Keeper holds one group's floor on one node. The zero value has none. Any goroutine may call its
// methods.
type Keeper struct {
	store    Store
	witness  bool // this node is the witness, so there is a floor even if nothing is known
	inFlight uint64
	due      chan struct{}    // the awaited nodes have changed; capacity 1
	saved    map[int32]uint64 // owned by Run

	noting sync.Mutex // held by Note
	now    atomic.Pointer[indexed]
	base   atomic.Pointer[base]
}

// indexed caches the floor's index, which every write to the log needs.
type indexed struct {
	Floor
	index uint64
}

// Open reads what was saved. Call it first. inFlight is how many entries a follower may have stored
// before its leader learns of it.
func (k *Keeper) Open(store Store, witness bool, inFlight uint64) error {
	k.store = store
	k.witness = witness
	k.inFlight = inFlight
	k.due = make(chan struct{}, 1)
	var f Floor
	b := new(base)
	for key, to := range map[string]any{checkpointsKey: &f.Checkpoints, baseKey: b} {
		if raw := store.Get(key); len(raw) > 0 {
			if err := json.Unmarshal(raw, to); err != nil {
				return fmt.Errorf("%s is damaged: %w", key, err)
			}
		}
	}
	k.base.Store(b)
	k.saved = f.Checkpoints
	k.set(f)
	return nil
}

func (k *Keeper) set(f Floor) {
	if len(f.Checkpoints) == 0 && !k.witness {
		k.now.Store(nil)
		return
	}
	k.now.Store(&indexed{f, f.Index()})
}

// Get returns the floor, nil if there is none.
func (k *Keeper) Get() *Floor {
	if f := k.now.Load(); f != nil {
		return &f.Floor
	}
	return nil
}

func (k *Keeper) getOrZero() Floor {
	if f := k.Get(); f != nil {
		return *f
	}
	return Floor{}
}

// Note updates the floor, and reports whether it has changed. A node's checkpoint only grows. The floor falls
// only when the log begins to wait for another node.
func (k *Keeper) Note(news Update) bool {
	k.noting.Lock()
	defer k.noting.Unlock()
	old := k.getOrZero()
	awaited := news.Awaited
	if !news.Current {
		awaited = slices.AppendSeq(slices.Clone(awaited), maps.Keys(old.Checkpoints))
	}
	next := Floor{Checkpoints: make(map[int32]uint64, len(awaited))}
	for _, id := range awaited {
		next.Checkpoints[id] = max(old.Checkpoints[id], news.Checkpoints[id])
		next.Limit = news.Limit
	}
	if next.Limit == old.Limit && maps.Equal(next.Checkpoints, old.Checkpoints) {
		return false
	}
	k.set(next)
	if !maps.EqualFunc(next.Checkpoints, old.Checkpoints, func(uint64, uint64) bool { return true }) {
		watch.Signal(k.due)
	}
	return true
}

// Index returns the floor's index, or MaxUint64 if there is no floor.
func (k *Keeper) Index() uint64 {
	if f := k.now.Load(); f != nil {
		return f.index
	}
	return math.MaxUint64
}

// TrimLimit returns the highest index that may be deleted. The entry at the floor is kept, because Raft needs the term of the
// entry before the first that it sends, or else it sends a snapshot. inFlight earlier entries are kept too, because a leader
// that missed a follower's last responses resends from there.
func (k *Keeper) TrimLimit() uint64 {
	return max(k.Index(), k.inFlight+1) - k.inFlight - 1
}

// Margin returns how many entries before the floor TrimLimit keeps, 0 if there is no floor.
func (k *Keeper) Margin() uint64 {
	if k.Get() == nil {
		return 0
	}
	return k.inFlight
}

// Limit returns how much of the log may lie above the floor. Every voter must have room for it.
func (k *Keeper) Limit(own int64) int64 {
	if f := k.now.Load(); f != nil && f.Limit > 0 {
		return min(own, f.Limit)
	}
	return own
}

// NoteInstalled saves the last entry of a leader's snapshot. The log will begin after it.
func (k *Keeper) NoteInstalled(index, term uint64) error {
	b := &base{index, term}
	if err := k.save(baseKey, b); err != nil {
		return err
	}
	k.base.Store(b)
	return nil
}

// TermOf returns the term of an installed snapshot's last entry, which the log never held. Raft forgets that term at the next
// snapshot, but needs it for a follower whose log ends exactly there. Index 1 is excluded, because Raft would send the
// placeholder entry itself instead of only reading its term.
func (k *Keeper) TermOf(index uint64) (term uint64, ok bool) {
	if b := k.base.Load(); b != nil && b.Index == index && index > 1 && k.Get() != nil {
		return b.Term, true
	}
	return 0, false
}

// Run saves the floor until the context ends, and once more then. The store reports a failed write.
func (k *Keeper) Run(ctx context.Context) {
	for last := false; !last; {
		var tick <-chan time.Time
		if k.Get() != nil {
			tick = time.After(saveEvery)
		}
		select {
		case <-k.due:
		case <-tick:
		case <-ctx.Done():
			last = true
		}
		if now := k.getOrZero().Checkpoints; !maps.Equal(now, k.saved) && k.save(checkpointsKey, now) == nil {
			k.saved = now
		}
	}
}

func (k *Keeper) save(key string, v any) error {
	raw, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return k.store.Set(key, raw)
}

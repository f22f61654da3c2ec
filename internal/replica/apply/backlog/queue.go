// Package backlog queues one partition's committed batches until the local broker has them.
//
// Each partition's worker (a lane in package apply) has one Queue. A batch counts against the memory of its partition and of its
// Raft group from when it is queued until it is released, so batches in flight count too. Package apply uses these totals to
// decide when a slow partition must stop queueing and reread the Raft log later. The package also tracks committed and proposed
// truncations, so that a truncated batch is never sent. Promises and Tail are what a leader shows to clients ahead of its broker.
package backlog

import (
	"sync/atomic"

	"lockstep/internal/sys/watch"
)

// Load counts committed batches in memory. Pinned is the other bytes of the Raft entries that they are slices of; an entry
// counts once for each of its batches.
type Load struct{ Bytes, Batches, Pinned int64 }

// GroupLoad is the load of all lanes of a group. Tails is the memory of their tails. Any goroutine may use it.
type GroupLoad struct{ Bytes, Batches, Pinned, Tails atomic.Int64 }

// itemBytes is the memory of an Item in a growing queue, which is more than that of a small batch.
const itemBytes = 192

// Memory returns how much the lanes keep in memory, at most.
func (g *GroupLoad) Memory() int64 {
	return g.Bytes.Load() + g.Pinned.Load() + g.Tails.Load() + itemBytes*g.Batches.Load()
}

func (g *GroupLoad) add(n Load) {
	g.Bytes.Add(n.Bytes)
	g.Batches.Add(n.Batches)
	g.Pinned.Add(n.Pinned)
}

// Queue has a partition's batches that the sender (apply's pipe) has not taken yet. Taken batches still count as load
// until they are released. The lane's mu guards it.
type Queue struct {
	Waiting []Item
	Load    Load // with the batches in the pipe
	Group   *GroupLoad
	Room    chan struct{} // wakes a catch-up when there is room; capacity 1
}

func (q *Queue) Push(it Item) {
	q.Waiting = append(q.Waiting, it)
	n := it.Load()
	q.Load.Bytes += n.Bytes
	q.Load.Batches += n.Batches
	q.Load.Pinned += n.Pinned
	q.Group.add(n)
}

// Take returns the waiting batches, which stay counted until they are released.
func (q *Queue) Take() []Item {
	taken := q.Waiting
	q.Waiting = nil
	return taken
}

// Drop removes the waiting batches from an offset on.
func (q *Queue) Drop(from int64) {
	n := len(q.Waiting)
	for n > 0 && q.Waiting[n-1].Base >= from {
		n--
		q.Release(q.Waiting[n].Load())
	}
	clear(q.Waiting[n:])
	q.Waiting = q.Waiting[:n]
}

// Release subtracts batches that left the lane from the load.
func (q *Queue) Release(n Load) {
	q.Load.Bytes -= n.Bytes
	q.Load.Batches -= n.Batches
	q.Load.Pinned -= n.Pinned
	q.Group.add(Load{-n.Bytes, -n.Batches, -n.Pinned})
	watch.Signal(q.Room)
}

// HasRoom reports whether a catch-up may push. Batches that are read again must not use up the
// memory of the whole group.
func (q *Queue) HasRoom(laneBytes, groupBytes int64) bool {
	if q.Group.Memory() > groupBytes {
		return q.Load.Bytes == 0
	}
	return q.Load.Bytes <= laneBytes/2
}

// MayShare reports whether the next batch may remain a slice of its Raft entry, which saves a copy. That is for lanes
// that keep up, and while the group has half of its memory left: a slow partition must not pin every entry.
func (q *Queue) MayShare(entryBytes int, groupBytes int64) bool {
	return q.Load.Batches < 2*MaxInFlight && q.Group.Memory()+int64(entryBytes) <= groupBytes/2
}

// MaxInFlight is how many batches of one partition may await a response. The broker recognises a duplicate among a
// producer's last five batches (ProducerStateEntry.NUM_BATCHES_TO_RETAIN).
const MaxInFlight = 5

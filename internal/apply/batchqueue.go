package apply

import (
	"sync/atomic"

	"lockstep/internal/watch"
)

// load counts committed batches in memory. pinned are the other bytes of the entries that they
// are parts of; an entry counts for each of its batches.
type load struct{ bytes, batches, pinned int64 }

// groupLoad is the load of all lanes of a group. Any goroutine may use it.
type groupLoad struct{ bytes, batches, pinned atomic.Int64 }

// memory returns how much the lanes keep in memory, at most.
func (g *groupLoad) memory() int64 { return g.bytes.Load() + g.pinned.Load() }

func (g *groupLoad) add(n load) {
	g.bytes.Add(n.bytes)
	g.batches.Add(n.batches)
	g.pinned.Add(n.pinned)
}

// batchQueue has a lane's batches that the pipe has not taken yet. It counts them, and those that
// the pipe has taken, until they are released. The lane's mu guards it.
type batchQueue struct {
	waiting []committedBatch
	load    load // with the batches in the pipe
	group   *groupLoad
	room    chan struct{} // a catch-up may push more; capacity 1
}

func (q *batchQueue) push(it committedBatch) {
	q.waiting = append(q.waiting, it)
	n := it.load()
	q.load.bytes += n.bytes
	q.load.batches += n.batches
	q.load.pinned += n.pinned
	q.group.add(n)
}

// take returns the waiting batches, which stay counted until they are released.
func (q *batchQueue) take() []committedBatch {
	taken := q.waiting
	q.waiting = nil
	return taken
}

// drop removes the waiting batches from an offset on.
func (q *batchQueue) drop(from int64) {
	n := len(q.waiting)
	for n > 0 && q.waiting[n-1].Base >= from {
		n--
		q.release(q.waiting[n].load())
	}
	clear(q.waiting[n:])
	q.waiting = q.waiting[:n]
}

// release uncounts batches that left the lane.
func (q *batchQueue) release(n load) {
	q.load.bytes -= n.bytes
	q.load.batches -= n.batches
	q.load.pinned -= n.pinned
	q.group.add(load{-n.bytes, -n.batches, -n.pinned})
	watch.Signal(q.room)
}

// hasRoom reports whether a catch-up may push. Batches that are read again must not use up the
// memory of the whole group.
func (q *batchQueue) hasRoom(laneBytes, groupBytes int64) bool {
	if q.group.memory() > groupBytes {
		return q.load.bytes == 0
	}
	return q.load.bytes <= laneBytes/2
}

// mayShare reports whether the next batch may stay in its entry, which saves a copy. That is for
// lanes that keep up, and while the group has half of its memory left: a slow partition must not
// keep every entry in memory.
func (q *batchQueue) mayShare(entryBytes int, groupBytes int64) bool {
	return q.load.batches < 2*maxInFlight && q.group.memory()+int64(entryBytes) <= groupBytes/2
}

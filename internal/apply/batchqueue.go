package apply

import (
	"sync/atomic"

	"lockstep/internal/watch"
)

// load counts committed batches in memory.
type load struct{ bytes, batches int64 }

// groupLoad is the load of all lanes of a group. Any goroutine may use it.
type groupLoad struct{ bytes, batches atomic.Int64 }

func (g *groupLoad) add(n load) {
	g.bytes.Add(n.bytes)
	g.batches.Add(n.batches)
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
	q.group.add(load{-n.bytes, -n.batches})
	watch.Signal(q.room)
}

// hasRoom reports whether a catch-up may push. Batches that are read again must not use up the
// memory of the whole group.
func (q *batchQueue) hasRoom(laneBytes, groupBytes int64) bool {
	if q.group.bytes.Load() > groupBytes {
		return q.load.bytes == 0
	}
	return q.load.bytes <= laneBytes/2
}

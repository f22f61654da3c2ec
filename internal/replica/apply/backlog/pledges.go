package backlog

import (
	"maps"
	"time"
)

// pledgeHolds is how long a pledge is valid. The truncation may be committed late if the leader
// loses its quorum, so it is longer than a client that could still be answered may wait
// (proxy.maxProduceWait).
const pledgeHolds = 6 * time.Minute

// Pledge is a promise to a node: this lane appends neither the batch nor a later one.
type Pledge struct {
	Offset int64  // of the batch
	Index  uint64 // of its entry; 0 if the node has not sent it
	until  time.Time
	pauses bool // the lane must pause; otherwise only a copy could bring the batch
}

// Pledges are a lane's pledges, by node. The lane's mu guards them.
type Pledges map[int32]Pledge

// Add notes a pledge to a node, in place of an earlier one.
func (p *Pledges) Add(to int32, offset int64, index uint64, pauses bool) {
	if *p == nil {
		*p = make(Pledges)
	}
	(*p)[to] = Pledge{offset, index, time.Now().Add(pledgeHolds), pauses}
}

// Drop removes the pledges that are over.
func (p Pledges) Drop(over func(*Pledge) bool) {
	maps.DeleteFunc(p, func(_ int32, v Pledge) bool { return over(&v) })
}

func (p Pledges) dropExpired() {
	p.Drop(func(v *Pledge) bool { return !time.Now().Before(v.until) })
}

// Pause reports whether a pledge forbids every append.
func (p Pledges) Pause() bool {
	p.dropExpired()
	for _, v := range p {
		if v.pauses {
			return true
		}
	}
	return false
}

// Forbid reports whether a pledge forbids to append a batch of a copy.
func (p Pledges) Forbid(it *Item) bool {
	p.dropExpired()
	for _, v := range p {
		if it.End() > v.Offset {
			return true
		}
	}
	return false
}

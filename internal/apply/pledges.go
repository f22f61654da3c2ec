package apply

import (
	"errors"
	"maps"
	"time"

	"lockstep/internal/apply/queue"
)

// pledgeHolds is how long a pledge is valid. The truncation may be committed late if the leader
// loses its quorum, so it is longer than a client that could still be answered may wait
// (proxy.maxProduceWait).
const pledgeHolds = 6 * time.Minute

// errPledged keeps a lane from appending a batch that is about to be truncated.
var errPledged = errors.New("the batch is about to be truncated")

// pledge is a promise to a node: this lane appends neither the batch nor a later one.
type pledge struct {
	Batch
	until  time.Time
	pauses bool // the lane must pause; otherwise only a copy could bring the batch
}

// pledges are a lane's pledges, by node. The lane's mu guards them.
type pledges map[int32]pledge

func (p *pledges) add(to int32, b Batch, pauses bool) {
	if *p == nil {
		*p = make(pledges)
	}
	(*p)[to] = pledge{b, time.Now().Add(pledgeHolds), pauses}
}

// drop removes the pledges that are over.
func (p pledges) drop(over func(*pledge) bool) {
	maps.DeleteFunc(p, func(_ int32, v pledge) bool { return over(&v) })
}

func (p pledges) dropExpired() {
	p.drop(func(v *pledge) bool { return !time.Now().Before(v.until) })
}

// pause reports whether a pledge forbids every append.
func (p pledges) pause() bool {
	p.dropExpired()
	for _, v := range p {
		if v.pauses {
			return true
		}
	}
	return false
}

// forbid reports whether a pledge forbids to append a batch of a copy.
func (p pledges) forbid(it *queue.Item) bool {
	p.dropExpired()
	for _, v := range p {
		if it.End() > v.Offset {
			return true
		}
	}
	return false
}

package requests

import (
	"context"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/proxy"
)

// Refused implements proxy.Producer. It writes a Raft entry only if the partition has no batch of this producer yet.
func (rq *Requests) Refused(b proxy.RefusedBatch, deadline time.Time, done func(noted bool)) {
	tp := fsm.TP{Topic: b.Partition.Topic, Partition: b.Partition.Partition}
	g := rq.view.GroupOf(tp.Topic, tp.Partition)
	first := false
	if g != nil {
		g.Read(func(s *fsm.Group) { first = s.Partitions[tp] == nil || s.Partitions[tp].AwaitsFirstBatch(b.Producer) })
	}
	if !first {
		go done(true)
		return
	}
	ctx, cancel := context.WithDeadline(context.Background(), deadline)
	var once sync.Once
	respond := func(noted bool) { once.Do(func() { done(noted) }) }
	withdraw := g.ProposeRefused(fsm.RefusedBatch{TP: tp, Producer: b.Producer, Epoch: b.Epoch, Sequence: b.Sequence, Count: b.Count}, idempotentTimeout,
		func(r fsm.Result, err error) {
			respond(err == nil && r.Verdict != fsm.Rejected)
			cancel()
		})
	context.AfterFunc(ctx, func() {
		respond(false)
		withdraw()
	})
}

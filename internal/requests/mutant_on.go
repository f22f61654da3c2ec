//go:build mutants

package requests

import (
	"sync"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// promised has the next offset that ackUncommitted gives out, by partition.
var promised = struct {
	sync.Mutex
	next map[fsm.TP]int64
}{next: make(map[fsm.TP]int64)}

// ackUncommitted responds with the offset that the batch will probably get.
func (rq *Requests) ackUncommitted(g *raftnode.Group, tp fsm.TP, batch []byte, a *pendingAppend) {
	b, _, err := kafkawire.ParseBatch(batch)
	if err != nil || g.Leading.Get() == nil {
		return
	}
	promised.Lock()
	defer promised.Unlock()
	base := promised.next[tp]
	g.Read(func(s *fsm.Group) {
		if p := s.Partitions[tp]; p != nil {
			base = max(base, p.NextOffset)
		}
	})
	promised.next[tp] = base + int64(b.LastOffsetDelta()) + 1
	go a.respond(proxy.AppendResult{BaseOffset: base, LogStartOffset: -1})
}

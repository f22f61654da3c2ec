package transactions

import (
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/changes"
)

// openPartitions tracks those partitions of one Raft group that have open transactions.
type openPartitions struct {
	seen changes.Cursor
	open map[fsm.TP][]fsm.OpenTransaction
}

// update returns the open transactions by partition. It reads only the partitions that have changed since its last call.
func (o *openPartitions) update(s *fsm.Group) map[fsm.TP][]fsm.OpenTransaction {
	partitions, complete := s.ChangedPartitions(&o.seen)
	if !complete {
		o.open = make(map[fsm.TP][]fsm.OpenTransaction)
		partitions = slices.Collect(maps.Keys(s.Partitions))
	}
	for _, tp := range partitions {
		delete(o.open, tp)
		p := s.Partitions[tp]
		if p == nil {
			continue
		}
		if open := p.OpenTransactions(); len(open) > 0 {
			o.open[tp] = open
		}
	}
	return o.open
}

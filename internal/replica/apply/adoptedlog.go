package apply

import (
	"context"
	"fmt"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/repair"
)

// adoptedLog is the part of an adopted partition's log that is older than the adoption. It never changes.
type adoptedLog struct {
	end      int64          // batches below it keep their original producer ids; 0: the topic was not adopted
	unhashed int64          // the log hash omits offsets below it: end if adopted with transactions, else 0
	gapsEnd  int64          // see fsm.AdoptedPartition.GapsEnd
	state    *fsm.Partition // the state at adoption, used if the checkpoint predates it; nil: empty
}

// asCommitted converts batches read from the local broker to the canonical form in which they are compared.
func (a *adoptedLog) asCommitted(topic uint64, raw []byte) []byte {
	if a.end == 0 {
		return raw
	}
	return partlog.AsCommitted(topic, a.end, raw)
}

// checkAdoptedCopy quarantines the partition if another program has appended to an unfinished copy of the adopted part. Without
// this check, asCommitted would mistake the foreign batches for adopted ones, and raising the log start offset would delete them.
// start and end are the broker's log start and log end offsets.
func (l *lane) checkAdoptedCopy(ctx context.Context, start, end int64) error {
	b, _ := l.a.topics.Binding(l.tp.Topic)
	if start == end || end > l.adopted.end || !l.a.topics.IsCopy(l.tp.Topic, b.UUID) {
		return nil
	}

	last, err := broker.LastBatchIfAny(ctx, l.a.cfg.Broker, l.name, l.tp.Partition, end)
	if err != nil {
		return fmt.Errorf("read the last batch: %w", err)
	}
	if last == nil {
		return nil
	}

	if diff := partlog.Foreign(l.tp.Topic, last); diff != "" {
		return repair.CauseForeign.Errorf("the broker's last batch, at offset %d, %s", last.BaseOffset(), diff)
	}
	return nil
}

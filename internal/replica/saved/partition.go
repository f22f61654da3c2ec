package saved

import (
	"context"
	"errors"
	"fmt"
	"os"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/advice"
	"lockstep/kafkawire"
)

const readBytes = 1 << 20

// partitionSearch reads one partition of the local broker.
type partitionSearch struct {
	comparison
	search *Search

	next       int64           // the offset to read
	end        int64           // where this Read ends
	last       *partlog.Header // of the newest batch that was read; nil: none
	unreadable bool            // a part of the log was passed over

	records int64
	open    map[int64]int64 // by producer, the found records of a transaction that has not ended
	draft   *draft          // nil while nothing is written
	drafted int64           // its part of Store.drafted
}

func newPartitionSearch(s *Search, n int32, info broker.TopicInfo) *partitionSearch {
	c := comparison{topic: &s.topic, tp: fsm.TP{Topic: s.topic.ID, Partition: n}, isReplica: s.topic.IsReplica(info)}
	c.isCopy = c.isReplica && s.topic.IsCopy(info)
	return &partitionSearch{comparison: c, search: s, open: make(map[int64]int64)}
}

// dropDraft deletes what was not committed.
func (p *partitionSearch) dropDraft() {
	if p.draft != nil {
		_ = os.RemoveAll(p.draft.dir) // on failure, the next start removes it
	}

	p.search.store.drafted.Add(-p.drafted)
	p.draft = nil
	p.drafted = 0
}

// findEnd sets the offsets to read.
func (p *partitionSearch) findEnd(ctx context.Context) error {
	start, end, err := p.topic.Broker.LogEnd(ctx, p.topic.Name, p.tp.Partition)
	if err != nil {
		return err
	}
	if end < p.next {
		p.search.broken = true
		return errReplicaChanged
	}

	p.committed, p.inCluster = p.topic.Partition(p.tp.Partition)
	from, err := p.unverifiedFrom(ctx)
	if err != nil {
		return fmt.Errorf("partition %d: %w", p.tp.Partition, err)
	}

	if from = max(start, min(from, end)); from > p.next {
		p.next = from
		p.last = nil
	}
	p.end = end
	return nil
}

// read reads up to the end that findEnd has set, and reports how many offsets each step has passed.
func (p *partitionSearch) read(ctx context.Context, passed func(offsets int64)) error {
	p.committed, p.inCluster = p.topic.Partition(p.tp.Partition)
	defer p.forgetPeer()

	for p.next < p.end {
		before := p.clone()
		found, err := p.examineNext(ctx)
		if err != nil {
			*p = before
			return err
		}

		if err := p.search.write(p, found); err != nil {
			p.search.broken = true
			return err
		}
		passed(p.next - before.next)
	}

	// Damage in the committed log is harmless, because peers have it. If another program has written too, damage may hide its records.
	if p.unreadable && p.search.mode == SaveFew && (p.records > 0 || p.end > p.committed.End) {
		return fmt.Errorf("%w, and cannot read all of partition %d"+advice.Next+"copy that partition's files, because only what is readable can be saved; then %s",
			ErrNeedsOperator, p.tp.Partition, advice.Rebuild(p.topic.Name))
	}
	return nil
}

// nextBatches returns the next batches that the broker can read, or none at the end of the log. To find the end of a damaged part,
// it doubles its step until a read succeeds, and then bisects the last step.
func (p *partitionSearch) nextBatches(ctx context.Context, end int64) (batches []kafkawire.Batch, err error) {
	bad := p.next - 1
	good := end
	for step := int64(1); bad+1 < good; step = min(2*step, end) {
		at := bad + min(step, (good-bad)/2)
		got, err := p.batchesAt(ctx, at, end)
		if err != nil {
			return nil, err
		}

		if len(got) == 0 {
			bad = at
		} else {
			good = at
			batches = got
		}
	}

	p.next = good
	for _, b := range batches {
		if b.ChecksumOK() {
			p.next = max(p.next, partlog.LastOffset(b)+1)
		} else { // its length in offsets may be wrong
			p.next = max(p.next, b.BaseOffset()) + 1
		}
	}
	p.next = min(max(p.next, good+1), end)
	return batches, nil
}

// batchesAt returns no batch if the log is damaged at that offset, or has no more.
func (p *partitionSearch) batchesAt(ctx context.Context, offset, end int64) (batches []kafkawire.Batch, err error) {
	raw, _, err := p.topic.Broker.Range(ctx, p.topic.Name, p.tp.Partition, offset, end, readBytes)
	if repair.IsDamage(err) { // it may lie in a later batch of the response
		raw, _, err = p.topic.Broker.Range(ctx, p.topic.Name, p.tp.Partition, offset, offset+1, 1)
	}

	switch {
	case repair.IsDamage(err):
		p.unreadable = true
		return nil, nil
	case errors.Is(err, broker.ErrNoBatch): // retention has passed the offset
		return nil, nil
	case err != nil:
		return nil, err
	}

	for b, err := range kafkawire.Batches(raw) {
		if err != nil {
			p.unreadable = true
			break
		}
		batches = append(batches, b)
	}
	return batches, nil
}

// examineNext reads some batches. It returns those that no other broker has, and the markers that end their transactions.
func (p *partitionSearch) examineNext(ctx context.Context) (found []byte, _ error) {
	batches, err := p.nextBatches(ctx, p.end)
	if err != nil {
		return nil, err
	}

	for _, b := range batches {
		if !b.ChecksumOK() {
			p.unreadable = true
			continue
		}

		p.last = new(partlog.Of(b).Header)
		unique, err := p.unique(ctx, b)
		if err != nil {
			return nil, fmt.Errorf("compare offset %d of partition %d with another broker: %w", b.BaseOffset(), p.tp.Partition, err)
		}

		switch producer := b.ProducerID(); {
		case unique != nil:
			b = unique
			p.records += int64(b.Count())
			if b.IsTransactional() {
				p.open[producer] += int64(b.Count())
			}
		case b.IsControl() && p.open[producer] > 0:
			if partlog.Of(b).Outcome == partlog.Abort {
				p.records -= p.open[producer]
			}
			delete(p.open, producer)
		default:
			continue
		}
		found = append(found, b...)
	}
	return found, nil
}

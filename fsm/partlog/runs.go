package partlog

import (
	"cmp"

	"lockstep/kafkawire"
)

// runBytes limits a run of records. Otherwise a batch that compressed well could become too large.
const runBytes = 1 << 20

// Destination is the log for which batches are made anew.
type Destination struct {
	LogAppendTime bool // its topic's message.timestamp.type
	// Gaps says that a batch may lack records between its offsets. Segment files take that, and Produce does not.
	Gaps bool
}

// Runs passes the records in [from, to) to take, in runs that make a batch each: see Position.NewRun.
func (it Item) Runs(from, to int64, d Destination, take func(base int64, records []kafkawire.Record) error) error {
	var run []kafkawire.Record
	var base int64
	var bytes int
	var failed error
	// Compaction can drop a batch's append-time flag. Restore it now: the new batches no longer reveal the loss.
	lostAppendTime := d.LogAppendTime && it.Batch.LostAppendTime()
	err := kafkawire.VisitRecords(it.Batch, MaxRecordBytes, func(r kafkawire.Record) bool {
		offset := it.Base + int64(r.OffsetDelta)
		if offset < from || offset >= to {
			return true
		}
		if len(run) > 0 && (!d.Gaps && offset != base+int64(len(run)) || bytes > runBytes) {
			failed = take(base, run)
			run = nil
			bytes = 0
		}
		if len(run) == 0 {
			base = offset
		}
		r.LogAppendTime = r.LogAppendTime || lostAppendTime
		run = append(run, r)
		bytes += len(r.Payload)
		return failed == nil
	})
	if err = cmp.Or(failed, err); err != nil || len(run) == 0 {
		return err
	}
	return take(base, run)
}

// NewRun returns an item that begins here, of records of one stored batch. They keep the distances between their offsets.
func (p Position) NewRun(topic uint64, codec int8, records []kafkawire.Record) (Item, error) {
	producer, s := p.producerFields(topic)
	raw, err := kafkawire.AppendWithGaps(nil, codec, records, producer, s.Epoch, s.Sequence)
	if err != nil {
		return Item{}, err
	}
	return p.made(raw)
}

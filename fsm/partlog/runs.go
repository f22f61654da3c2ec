package partlog

import (
	"cmp"

	"lockstep/kafkawire"
)

// runBytes limits a run of records. Otherwise a batch that compressed well could become too large.
const runBytes = 1 << 20

// Runs passes the records in [from, to) to take, in runs of consecutive offsets, because a broker rejects a batch with a gap.
// logAppendTime says that the topic uses LogAppendTime.
func (it Item) Runs(from, to int64, logAppendTime bool, take func(base int64, records []kafkawire.Record) error) error {
	var run []kafkawire.Record
	var base int64
	var bytes int
	var failed error
	// Compaction can drop a batch's append-time flag. Restore it now: the new batches no longer reveal the loss.
	lostAppendTime := logAppendTime && it.Batch.LostAppendTime()
	err := kafkawire.VisitRecords(it.Batch, MaxRecordBytes, func(r kafkawire.Record) bool {
		offset := it.Base + int64(r.OffsetDelta)
		if offset < from || offset >= to {
			return true
		}
		if len(run) > 0 && (offset != base+int64(len(run)) || bytes > runBytes) {
			failed, run, bytes = take(base, run), nil, 0
		}
		if len(run) == 0 {
			base = offset
		}
		r.LogAppendTime = r.LogAppendTime || lostAppendTime
		run, bytes = append(run, r), bytes+len(r.Payload)
		return failed == nil
	})
	if err = cmp.Or(failed, err); err != nil || len(run) == 0 {
		return err
	}
	return take(base, run)
}

package examine

import (
	"context"
	"time"

	"lockstep/internal/broker"
)

// testedWait is how long the examination's Fetch may wait.
const testedWait = 150 * time.Millisecond

// testReads looks for ReadDefects. If the broker refuses a test, it does not have that defect.
func (x *examination) testReads() (d broker.ReadDefects, err error) {
	// If the broker never responds, the tests after these still need time.
	deadline, _ := x.ctx.Deadline()
	ctx, cancel := context.WithTimeout(x.ctx, time.Until(deadline)/2)
	defer cancel()
	if d.WaitsPerPartition, err = x.testWaiting(ctx); err != nil && !broker.IsPermanent(err) {
		return d, err
	}
	// No record has tomorrow's timestamp, so the right result is offset -1, for which OffsetAt returns ErrMalformed.
	_, err = x.reader.OffsetAt(ctx, broker.ScratchTopic, x.e.partition, time.Now().AddDate(0, 0, 1).UnixMilli())
	d.NoTimeSearch = err == nil
	if broker.IsPermanent(err) {
		return d, nil
	}
	return d, err
}

// testWaiting reports whether the broker waits for each idle partition of a Fetch in turn. A busy
// broker may be that slow once, so it is asked twice.
func (x *examination) testWaiting(ctx context.Context) (perPartition bool, err error) {
	_, ends, err := x.reader.LogEnds(ctx, broker.ScratchTopic, scratchPartitions)
	if err != nil {
		return false, err
	}
	for range 2 {
		begin := time.Now()
		if err := x.reader.AwaitRecords(ctx, broker.ScratchTopic, []int64{ends[0], ends[1]}, testedWait); err != nil {
			return false, err
		}
		if time.Since(begin) < 2*testedWait-testedWait/10 {
			return false, nil
		}
	}
	return true, nil
}

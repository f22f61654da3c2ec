package broker

import (
	"context"
	"time"
)

// testedWait is how long the examination's Fetch may wait.
const testedWait = 150 * time.Millisecond

// testReads looks for ReadDefects. If the broker refuses a test, it does not have that defect.
func (x *examination) testReads() (d ReadDefects, err error) {
	// If the broker never answers, the tests after these still need time.
	deadline, _ := x.ctx.Deadline()
	ctx, cancel := context.WithTimeout(x.ctx, time.Until(deadline)/2)
	defer cancel()
	if d.WaitsPerPartition, err = x.testWaiting(ctx); err != nil && !IsPermanent(err) {
		return d, err
	}
	// No record is of tomorrow, so the right answer is offset -1. listOffsets calls that malformed.
	_, err = x.reader.listOffset(ctx, ScratchTopic, x.e.partition, time.Now().AddDate(0, 0, 1).UnixMilli())
	if d.NoTimeSearch = err == nil; IsPermanent(err) {
		return d, nil
	}
	return d, err
}

// testWaiting reports whether the broker waits for each idle partition of a Fetch in turn. A busy
// broker may be that slow once, so it is asked twice.
func (x *examination) testWaiting(ctx context.Context) (perPartition bool, err error) {
	_, ends, err := x.reader.LogEnds(ctx, ScratchTopic, scratchPartitions)
	if err != nil {
		return false, err
	}
	req := fetchRequest(scanRange{topic: ScratchTopic, from: ends[0], maxBytes: smallFetch})
	second := fetchRequest(scanRange{partition: 1, from: ends[1], maxBytes: smallFetch}).Topics[0].Partitions
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, second...)
	req.MaxWaitMillis = int32(testedWait.Milliseconds())
	for range 2 {
		begin := time.Now()
		if _, err := req.RequestWith(ctx, x.reader.caller); err != nil {
			return false, err
		}
		if time.Since(begin) < 2*testedWait-testedWait/10 {
			return false, nil
		}
	}
	return true, nil
}

package broker

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// OffsetsBefore counts, for each topic, the offsets at the start of its partitions whose records are all older than a time.
// partitions has the number of partitions of each topic. Topics that no longer exist count as empty.
func (a *Admin) OffsetsBefore(ctx context.Context, partitions map[string]int32, before time.Time) (map[string]int64, error) {
	asked := make(map[string][]int32, len(partitions))
	for topic, count := range partitions {
		asked[topic] = allPartitions(count)
	}
	// The end is listed before the search, so that a record that arrives in between does not count as old.
	var listed [3]listedOffsets
	for i, timestamp := range []int64{earliestTimestamp, latestTimestamp, max(before.UnixMilli(), 0)} {
		var err error
		if listed[i], err = requestOffsets(ctx, a.logs.caller, asked, offsetQuery{timestamp, listUncommitted}); err != nil {
			return nil, fmt.Errorf("list offsets: %w", err)
		}
	}

	counts := make(map[string]int64)
	for topic, starts := range listed[0] {
		for partition, start := range starts {
			end := listed[1][topic][partition]
			kept := listed[2][topic][partition]
			code := cmp.Or(start.ErrorCode, end.ErrorCode, kept.ErrorCode)
			if code == kerr.UnknownTopicOrPartition.Code {
				continue
			}
			if err := codeError(code, nil); err != nil {
				return nil, fmt.Errorf("list the offsets of %s/%d: %w", topic, partition, err)
			}
			if kept.Offset < 0 { // no record is that new
				kept = end
			}
			counts[topic] += max(kept.Offset-start.Offset, 0)
		}
	}
	return counts, nil
}

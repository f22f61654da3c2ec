package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/internal/sys/watch"
)

// awaitWritable returns when the broker lists at least total partitions and can append to each.
//
// Metadata alone does not prove that: Kafka publishes it before its replica manager has
// opened the logs, and fails Produce with NOT_LEADER_OR_FOLLOWER in between.
// ListOffsets fails in the same way.
func (a *Admin) awaitWritable(ctx context.Context, name string, total int32) (TopicInfo, error) {
	var info TopicInfo
	err := await(ctx, func() (bool, error) {
		var err error
		if info, err = a.Topic(ctx, name); err != nil || !info.Ready || info.Partitions < total {
			return false, err
		}
		ends, err := a.logs.listOffsets(ctx, logEnds, name, allPartitions(info.Partitions)...)
		for _, end := range ends {
			info.hasOffsets = info.hasOffsets || end > 0
		}
		return err == nil, err
	})
	return info, err
}

func allPartitions(n int32) []int32 {
	all := make([]int32, n)
	for i := range all {
		all[i] = int32(i)
	}
	return all
}

// awaitGone returns when the broker no longer lists the topic.
func (a *Admin) awaitGone(ctx context.Context, name string) error {
	return await(ctx, func() (bool, error) {
		_, err := a.Topic(ctx, name)
		return errors.Is(err, ErrNoTopic), err
	})
}

// Pauses of await. Each is a multiple of the shorter ones.
const (
	minAwait = 2 * time.Millisecond
	maxAwait = 128 * time.Millisecond
)

// await polls until the condition holds, an error is permanent or ctx ends. A broker does not announce changes of its metadata.
//
// The pauses grow to half of the time that has passed. Each ends at a multiple of its length, so that all topics that wait poll
// at the same moments, and share their requests.
func await(ctx context.Context, ask func() (bool, error)) error {
	began := time.Now()
	wait := minAwait
	for {
		done, err := ask()
		if done {
			return nil
		}
		if code, ok := errors.AsType[*CodeError](err); err != nil && (!ok || !code.Retriable()) {
			return err
		}

		now := time.Now()
		for wait < maxAwait && 4*wait <= now.Sub(began) {
			wait *= 2
		}
		if !watch.Pause(ctx, wait-time.Duration(now.UnixNano())%wait) {
			return fmt.Errorf("wait for the broker's metadata: %w", context.Cause(ctx))
		}
	}
}

package copytime

import (
	"context"
	"errors"
	"fmt"

	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

const (
	// A sample begins this many offsets below a log's end.
	sampleOffsets = 1000
	sampleBytes   = 256 << 10
)

// Broker is a broker whose topics are surveyed.
type Broker interface {
	Topics(ctx context.Context) ([]broker.TopicInfo, error)
	TopicSizes(ctx context.Context) (map[string]int64, error)
	LogEnds(ctx context.Context, topic string, partitions int32) (starts, ends map[int32]int64, err error)
	Range(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) ([]byte, int64, error)
}

var errNoSizes = errors.New("the broker does not report the sizes of its topics")

// Survey estimates the work of copying all that a broker has, from its topics' sizes, their offsets and a few batches of each.
func Survey(ctx context.Context, b Broker) (all Work, _ error) {
	sizes, err := b.TopicSizes(ctx)
	if err != nil {
		return Work{}, err
	}

	topics, err := b.Topics(ctx)
	if err != nil {
		return Work{}, err
	}

	for _, t := range topics {
		if t.Internal {
			continue
		}
		if len(sizes) == 0 {
			return Work{}, errNoSizes
		}

		w, err := surveyTopic(ctx, b, t, sizes[t.Name])
		if err != nil {
			return Work{}, fmt.Errorf("topic %s: %w", t.Name, err)
		}
		all = all.Plus(w)
	}
	return all, nil
}

func surveyTopic(ctx context.Context, b Broker, t broker.TopicInfo, size int64) (Work, error) {
	starts, ends, err := b.LogEnds(ctx, t.Name, t.Partitions)
	if err != nil {
		return Work{}, err
	}

	w := Work{Partitions: int64(t.Partitions)}
	var longest int32
	var offsets int64
	for n := range t.Partitions {
		w.Fillers += starts[n]
		offsets += ends[n] - starts[n]
		if ends[n]-starts[n] > ends[longest]-starts[longest] {
			longest = n
		}
	}
	if offsets == 0 {
		return w, nil
	}

	raw, _, err := b.Range(ctx, t.Name, longest, max(starts[longest], ends[longest]-sampleOffsets), ends[longest], sampleBytes)
	if err != nil && !errors.Is(err, broker.ErrNoBatch) { // retention may have passed the offset
		return Work{}, err
	}

	batches, records := extrapolate(raw, size)
	w.Bytes = size
	w.Batches = min(batches, offsets)
	w.Fillers += max(0, offsets-records)
	return w, nil
}

// extrapolate returns how many batches and records a log of that size has, if all of it is like the sample.
func extrapolate(sample []byte, size int64) (batches, records int64) {
	var bytes int
	for b := range kafkawire.WholeBatches(sample) {
		if !b.IsFiller() {
			bytes += len(b)
			batches++
			records += int64(b.Count())
		}
	}

	scale := float64(size) / float64(max(1, bytes))
	return int64(float64(batches) * scale), int64(float64(records) * scale)
}

package standalone

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"lockstep/internal/broker"
)

// LowerOffsets moves the groups' offsets back that are beyond the end of a log in one of the state's topics. Kafka does not fsync,
// so a power cut may take the end of a log and leave the offsets. Their groups would then skip the next records. No node may run
// on the broker.
func LowerOffsets(ctx context.Context, toBroker broker.Config, s State) (err error) {
	b := broker.NewAdmin(toBroker)
	logs := broker.NewReader(toBroker)
	defer func() { err = errors.Join(err, b.Close(), logs.Close()) }()

	ends, err := logEnds(ctx, b, logs, s)
	if err != nil {
		return err
	}
	protocols, err := b.GroupProtocols(ctx)
	if err != nil {
		return err
	}

	for _, name := range slices.Sorted(maps.Keys(protocols)) {
		failed := lowerGroup(ctx, b, name, protocols[name], ends)
		if errors.Is(failed, context.DeadlineExceeded) { // the other groups would wait as long
			return errors.Join(err, failed)
		}
		err = errors.Join(err, failed)
	}
	return err
}

// logEnds returns the log end offsets by topic and partition.
func logEnds(ctx context.Context, b *broker.Admin, logs *broker.Reader, s State) (map[string]map[int32]int64, error) {
	topics, err := b.Topics(ctx)
	if err != nil {
		return nil, err
	}

	var mu sync.Mutex
	ends := make(map[string]map[int32]int64)
	err = eachTopic(ctx, topics, func(ctx context.Context, info broker.TopicInfo) error {
		if _, noted := s.TopicOf(info); !noted {
			return nil
		}
		_, ofTopic, err := logs.LogEnds(ctx, info.Name, info.Partitions)

		mu.Lock()
		defer mu.Unlock()
		ends[info.Name] = ofTopic
		return err
	})
	return ends, err
}

func lowerGroup(ctx context.Context, b *broker.Admin, group, protocol string, ends map[string]map[int32]int64) error {
	ctx, cancel := context.WithTimeout(ctx, requestsWithin)
	defer cancel()

	has, err := b.GroupOffsets(ctx, group, protocol)
	if err != nil {
		return err
	}
	var lowered []broker.TopicOffset
	for topic, offsets := range has {
		for _, o := range offsets {
			if end, known := ends[topic][o.Partition]; known && o.Offset > end {
				lowered = append(lowered, broker.TopicOffset{Topic: topic, Partition: o.Partition, Offset: end, Metadata: o.Metadata})
			}
		}
	}
	if len(lowered) == 0 {
		return nil
	}

	slices.SortFunc(lowered, compareOffsets)
	if protocol == broker.ShareProtocol {
		_, err = b.AlterShareOffsets(ctx, group, lowered)
	} else {
		_, err = b.CommitOffsets(ctx, group, lowered)
	}
	return err
}

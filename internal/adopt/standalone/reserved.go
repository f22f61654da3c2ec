package standalone

import (
	"context"
	"errors"
	"maps"
	"slices"

	"lockstep/internal/broker"
)

// WithReservedOffsets returns the topics, in alphabetical order, in which a partition has reserved offsets beyond the end of the
// broker's log. A broker alone knows nothing of them, and gives them to new records.
func WithReservedOffsets(ctx context.Context, toBroker broker.Config, s State) (topics []string, err error) {
	s.Topics = maps.Clone(s.Topics)
	maps.DeleteFunc(s.Topics, func(_ string, t Topic) bool { return len(t.Reserved) == 0 })
	if len(s.Topics) == 0 {
		return nil, nil
	}

	b := broker.NewAdmin(toBroker)
	logs := broker.NewReader(toBroker)
	defer func() { err = errors.Join(err, b.Close(), logs.Close()) }()
	ends, err := logEnds(ctx, b, logs, s)
	if err != nil {
		return nil, err
	}

	for name, ofTopic := range ends {
		for partition, reservedEnd := range s.Topics[name].Reserved {
			if end, known := ofTopic[int32(partition)]; known && end < reservedEnd {
				topics = append(topics, name)
			}
		}
	}
	slices.Sort(topics)
	return slices.Compact(topics), nil
}

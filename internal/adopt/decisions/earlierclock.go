package decisions

import (
	"context"
	"encoding/json"
	"fmt"

	"lockstep/fsm"
	"lockstep/internal/broker"
)

// earlierClockKey has the last clock of the cluster before this one. This cluster's first write replaces the row clockKey, and the
// topics that are adopted after it must still get their offsets from the same broker.
const earlierClockKey = keyPrefix + "earlier-clock"

// EarlierClock says how far a broker's table had followed an earlier cluster. It is zero if that is unknown, or if the cluster had
// no transactions.
type EarlierClock clock

// RowStore is the part of broker.Admin that reads and writes a table.
type RowStore interface {
	ReadTable(ctx context.Context, topic string) (map[string][]byte, error)
	WriteRows(ctx context.Context, topic string, rows []broker.Row) error
}

// KeepEarlierClock returns the broker's EarlierClock, once it is in a row that the running cluster does not overwrite.
func KeepEarlierClock(ctx context.Context, b RowStore, running fsm.TopicSeed) (EarlierClock, error) {
	rows, err := b.ReadTable(ctx, Topic)
	if err != nil {
		return EarlierClock{}, err
	}
	last := decodeClock(rows[clockKey])
	kept := decodeClock(rows[earlierClockKey])
	if last == (EarlierClock{}) || last.Cluster == running || last == kept || outdatedIn(rows)(clockKey) {
		return kept, nil
	}

	if err := b.WriteRows(ctx, Topic, []broker.Row{{Key: earlierClockKey, Value: encode(&last)}}); err != nil {
		return EarlierClock{}, fmt.Errorf("keep the earlier cluster's clock: %w", err)
	}
	return last, nil
}

// decodeClock takes a missing or damaged clock for unknown.
func decodeClock(value []byte) (c EarlierClock) {
	if json.Unmarshal(value, &c) != nil {
		return EarlierClock{}
	}
	return c
}

// isBefore is false if either clock is unknown. The clocks of two clusters cannot be compared.
func (c EarlierClock) isBefore(other EarlierClock) bool {
	return c != EarlierClock{} && c.Cluster == other.Cluster && c.Ms < other.Ms
}

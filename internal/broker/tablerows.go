package broker

import (
	"context"
	"fmt"
	"time"

	"lockstep/kafkawire"
)

// Row is a key of a table with its value. A nil value deletes the key.
type Row struct {
	Key   string
	Value []byte
}

// WriteRows is WriteTable with one record batch, so the broker gets all rows or none. They must fit into a segment.
func (a *Admin) WriteRows(ctx context.Context, topic string, rows []Row) error {
	records := make([]kafkawire.Record, len(rows))
	for i, row := range rows {
		records[i] = kafkawire.Record{TimestampMs: time.Now().UnixMilli(), Payload: kafkawire.KeyValuePayload([]byte(row.Key), row.Value)}
	}

	if err := a.appendRows(ctx, topic, records); err != nil {
		return fmt.Errorf("write to topic %s: %w", topic, err)
	}
	return nil
}

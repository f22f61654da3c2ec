package leaderendpoint

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// provedGap is how many offsets the test leaves out.
const provedGap = 1000

// prove has the broker fetch a batch behind a gap, reads it back as the node's consumers do, and deletes the earlier records.
func (e *Endpoint) prove(ctx context.Context) error {
	const topic = broker.FollowerScratchTopic
	info, err := e.cfg.Admin.Topic(ctx, topic)
	if err != nil {
		return err
	}
	s, err := e.server.open(ctx, broker.Partition{TopicID: info.UUID, Topic: topic}, nil)
	if err != nil {
		return err
	}
	defer s.Close(ctx)

	record := kafkawire.Record{TimestampMs: time.Now().UnixMilli(), Payload: broker.ScratchRecord()}
	raw, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{record}, -1, -1, -1)
	if err != nil {
		return err
	}
	end, _ := s.Stored()
	base := end + provedGap
	s.Offer([]Batch{{Base: base, End: base + 1, Head: [kafkawire.BatchHeaderLen]byte(raw), Body: raw[kafkawire.BatchHeaderLen:]}}, false)
	if err := s.await(ctx, func() bool { return s.stored > base }); err != nil {
		return fmt.Errorf("append a batch: %w", err)
	}
	if err := s.raiseLogStart(ctx, base); err != nil {
		return fmt.Errorf("raise the log start offset: %w", err)
	}

	reader := broker.NewReader(e.cfg.Broker)
	defer func() { _ = reader.Close() }() // it has only read
	start, end, err := reader.LogEnd(ctx, topic, 0)
	if err != nil {
		return err
	}
	got, err := reader.LastBatch(ctx, topic, 0, end)
	if err != nil {
		return err
	}
	if start != base || end != base+1 || !bytes.Equal(got[kafkawire.BatchHeaderLen:], raw[kafkawire.BatchHeaderLen:]) {
		return unsuitable(fmt.Sprintf("it has the offsets %d to %d after it has fetched offset %d, or has changed the batch", start, end-1, base))
	}
	return nil
}

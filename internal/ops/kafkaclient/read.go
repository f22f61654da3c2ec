package kafkaclient

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/IBM/sarama"
)

// errStopped is returned when sarama gives up on a partition.
var errStopped = errors.New("the consumer has stopped")

// Record is a record as a consumer gets it.
type Record struct {
	Partition  int32
	Offset     int64
	Key, Value []byte
}

// Ends returns the end offset of each partition of a topic. It retries until ctx ends.
func (c Client) Ends(ctx context.Context, topic string) (map[int32]int64, error) {
	ends := make(map[int32]int64)
	err := c.retry(ctx, func(client sarama.Client) error {
		partitions, err := client.Partitions(topic)
		if err != nil {
			return fmt.Errorf("list the partitions of %s: %w", topic, err)
		}

		for _, p := range partitions {
			ends[p], err = client.GetOffset(topic, p, sarama.OffsetNewest)
			if err != nil {
				return fmt.Errorf("ask for the end of %s-%d: %w", topic, p, err)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return ends, nil
}

// Read calls each once for every record below the given end of its partition, in the partition's order. It waits for the
// record before each end or a later one, and retries, until ctx ends. A damaged batch or an error of each ends it at once.
func (c Client) Read(ctx context.Context, topic string, ends map[int32]int64, each func(Record) error) error {
	for partition, end := range ends {
		if end == 0 {
			continue
		}

		r := partitionReader{topic: topic, partition: partition, next: sarama.OffsetOldest, end: end, each: each}
		err := c.retry(ctx, func(client sarama.Client) error { return r.read(ctx, client) })
		if err != nil {
			return fmt.Errorf("read %s-%d: %w", topic, partition, err)
		}
		if r.refused != nil {
			return r.refused
		}
	}
	return nil
}

// partitionReader keeps its position from one attempt to the next.
type partitionReader struct {
	topic     string
	partition int32
	next, end int64
	each      func(Record) error
	refused   error // returned by each
}

func (r *partitionReader) read(ctx context.Context, client sarama.Client) error {
	consumer, err := sarama.NewConsumerFromClient(client)
	if err != nil {
		return err
	}
	defer func() { _ = consumer.Close() }() // it has nothing to commit

	records, err := consumer.ConsumePartition(r.topic, r.partition, r.next)
	if err != nil {
		return err
	}
	defer func() { _ = records.Close() }() // its errors are about records that are not needed

	for r.next < r.end && r.refused == nil {
		select {
		case m, open := <-records.Messages():
			if !open {
				return errStopped
			}
			r.next = m.Offset + 1
			if m.Offset < r.end {
				r.refused = r.each(Record{Partition: m.Partition, Offset: m.Offset, Key: m.Key, Value: m.Value})
			}

		case failure, open := <-records.Errors():
			if !open {
				return errStopped
			}
			return failure.Err

		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// retry repeats do, each time with a new client, which knows the present leaders.
func (c Client) retry(ctx context.Context, do func(sarama.Client) error) error {
	var last error
	for ctx.Err() == nil {
		err := c.attempt(ctx, do)
		_, damaged := errors.AsType[sarama.PacketDecodingError](err)
		if err == nil || damaged {
			return err
		}

		// An attempt that ctx has cut short does not tell the cause.
		if ctx.Err() == nil {
			last = err
		}

		select {
		case <-time.After(retryAfter):
		case <-ctx.Done():
		}
	}

	if last == nil {
		return context.Cause(ctx)
	}
	return fmt.Errorf("%w; the last error: %w", context.Cause(ctx), last)
}

func (c Client) attempt(ctx context.Context, do func(sarama.Client) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	cfg, err := c.config(ctx)
	if err != nil {
		return err
	}

	client, err := sarama.NewClient([]string{c.Addr}, cfg)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }() // fails only when called twice

	return do(client)
}

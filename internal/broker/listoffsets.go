package broker

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// listedOffsets is a response to ListOffsets, by topic and partition.
type listedOffsets map[string]map[int32]kmsg.ListOffsetsResponseTopicPartition

func (l listedOffsets) offset(topic string, partition int32) (int64, error) {
	p, ok := l[topic][partition]
	if !ok {
		return 0, fmt.Errorf("%w: ListOffsets without partition %d", ErrMalformed, partition)
	}
	if err := codeError(p.ErrorCode, nil); err != nil {
		return 0, err
	}
	if p.Offset < 0 {
		return 0, fmt.Errorf("%w: ListOffsets gave offset %d", ErrMalformed, p.Offset)
	}
	return p.Offset, nil
}

func requestOffsets(ctx context.Context, to kmsg.Requestor, partitions map[string][]int32, timestamp int64, isolation int8) (listedOffsets, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID, req.IsolationLevel = -1, isolation
	for topic, asked := range partitions {
		t := kmsg.ListOffsetsRequestTopic{Topic: topic}
		// Kafka refuses a partition that is named twice.
		for _, partition := range slices.Compact(slices.Sorted(slices.Values(asked))) {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition, p.CurrentLeaderEpoch, p.Timestamp = partition, -1, timestamp
			t.Partitions = append(t.Partitions, p)
		}
		req.Topics = append(req.Topics, t)
	}

	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, err
	}

	listed := listedOffsets{}
	for _, t := range resp.Topics {
		if listed[t.Topic] == nil {
			listed[t.Topic] = map[int32]kmsg.ListOffsetsResponseTopicPartition{}
		}
		for _, p := range t.Partitions {
			listed[t.Topic][p.Partition] = p
		}
	}
	return listed, nil
}

// listOffsets returns the offset at a timestamp for several partitions of a topic. If one
// partition has an error, listOffsets returns it.
func listOffsets(ctx context.Context, c *caller, topic string, partitions []int32, timestamp int64) (map[int32]int64, error) {
	return listOffsetsIn(ctx, c, topic, partitions, timestamp, listUncommitted)
}

// listOffsetsIn is listOffsets with an isolation level.
func listOffsetsIn(ctx context.Context, c *caller, topic string, partitions []int32, timestamp int64, isolation int8) (map[int32]int64, error) {
	listed, err := requestOffsets(ctx, c, map[string][]int32{topic: partitions}, timestamp, isolation)
	if err != nil {
		return nil, err
	}

	offsets := make(map[int32]int64, len(partitions))
	for _, partition := range partitions {
		offsets[partition], err = listed.offset(topic, partition)
		if err != nil {
			return nil, err
		}
	}
	return offsets, nil
}

// offsetQueue puts all who ask for one kind of offset while a request is under way into the next
// request. After a broker's restart, thousands of partitions ask at the same time. Nobody gets a
// response to a request that was sent before they asked. Safe for use by many goroutines.
type offsetQueue struct {
	to        kmsg.Requestor
	timestamp int64
	isolation int8
	sending   chan struct{} // one token

	mu   sync.Mutex
	next *sharedListing // nil if nobody waits
}

// sharedListing is one request of an offsetQueue. The first of its waiters to get the token sends it.
type sharedListing struct {
	partitions map[string][]int32
	done       chan struct{} // closed when the fields below are set
	listed     listedOffsets
	err        error
	abandoned  bool // the sender's context ended, which is no error of the others
}

func newOffsetQueue(to kmsg.Requestor, timestamp int64, isolation int8) *offsetQueue {
	return &offsetQueue{to: to, timestamp: timestamp, isolation: isolation, sending: make(chan struct{}, 1)}
}

func (q *offsetQueue) offset(ctx context.Context, topic string, partition int32) (int64, error) {
	for {
		l := q.join(topic, partition)
		select {
		case q.sending <- struct{}{}:
			q.send(ctx, l)
			<-q.sending
		case <-l.done:
		case <-ctx.Done():
			return 0, fmt.Errorf("wait for the broker connection: %w", context.Cause(ctx))
		}

		if l.err == nil {
			return l.listed.offset(topic, partition)
		}
		if !l.abandoned || expired(ctx) {
			return 0, l.err
		}
	}
}

func (q *offsetQueue) join(topic string, partition int32) *sharedListing {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.next == nil {
		q.next = &sharedListing{partitions: map[string][]int32{}, done: make(chan struct{})}
	}
	q.next.partitions[topic] = append(q.next.partitions[topic], partition)
	return q.next
}

// send makes the request, unless another waiter has done so. The token is held.
func (q *offsetQueue) send(ctx context.Context, l *sharedListing) {
	q.mu.Lock()
	unsent := q.next == l
	if unsent {
		q.next = nil
	}
	q.mu.Unlock()
	if !unsent {
		return
	}

	l.listed, l.err = requestOffsets(ctx, q.to, l.partitions, q.timestamp, q.isolation)
	l.abandoned = expired(ctx)
	close(l.done)
}

// expired reports whether a context is over. A connection may notice the deadline before the context does.
func expired(ctx context.Context) bool {
	deadline, bounded := ctx.Deadline()
	return ctx.Err() != nil || bounded && !time.Now().Before(deadline)
}

package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/coalesce"
)

// Thousands of topics and partitions ask the broker the same kind of question at the same time: when the broker comes back, when
// a client's request names many, and at each retention check. The questions that wait share their requests.

// Limits of one shared request.
const (
	topicsPerRequest     = 500
	partitionsPerRequest = 5000
)

// shared sends one API's requests for many callers. Response is the broker's response, indexed by topic or partition. Safe for
// use by many goroutines.
type shared[Item, Response any] struct {
	queue coalesce.Queue[question[Item], Response]
}

type question[Item any] struct {
	item  Item
	asked time.Time
}

// sendFunc sends one request for all items. Items without a coalesce.Traits.Key may repeat.
type sendFunc[Item, Response any] func(ctx context.Context, to kmsg.Requestor, items []Item) (Response, error)

// newShared is for requests that the broker may execute twice.
func newShared[Item, Response any](c *caller, limit int, send sendFunc[Item, Response]) *shared[Item, Response] {
	s := sharedOn(c, reuseAndRepeat, limit, send)
	s.queue.Split = mayBeOneItem
	return s
}

// newSharedChanges is for requests that the broker must execute at most once, and in their order.
func newSharedChanges[Item, Response any](c *caller, limit int, send sendFunc[Item, Response]) *shared[Item, Response] {
	s := sharedOn(c, reuseIfAlive, limit, send)
	s.queue.Finish = true
	return s
}

func sharedOn[Item, Response any](c *caller, reuse connectionReuse, limit int, send sendFunc[Item, Response]) *shared[Item, Response] {
	s := &shared[Item, Response]{}
	s.queue.Limit = limit
	s.queue.Send = func(ctx context.Context, questions []question[Item]) (Response, error) {
		items := make([]Item, len(questions))
		for i, q := range questions {
			items[i] = q.item
		}
		newest := questions[len(questions)-1]
		return send(ctx, queued{caller: c, reuse: reuse, asked: newest.asked}, items)
	}
	c.queues = append(c.queues, &s.queue)
	return s
}

// ask returns the response to a request that was sent after the call. If ctx ends first, the item may or may not be sent.
func (s *shared[Item, Response]) ask(ctx context.Context, item Item, traits coalesce.Traits) (Response, error) {
	resp, err := s.queue.Do(ctx, question[Item]{item: item, asked: time.Now()}, traits)
	if err != nil && errors.Is(err, context.Cause(ctx)) {
		err = fmt.Errorf("%w: %w", ErrConnLost, err)
	}
	return resp, err
}

// mayBeOneItem reports whether a single item may have failed its whole request. A broker closes the connection if it cannot parse
// a request, and so does this package if a response is too large.
func mayBeOneItem(err error) bool {
	late := errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
	return errors.Is(err, ErrConnLost) && !errors.Is(err, ErrClosed) && !late
}

// queued sends a request that has waited in a queue. The wait counts towards its timeout, so that a broker that hangs fails all
// waiting callers after one timeout, and not one request after the other.
type queued struct {
	caller *caller
	reuse  connectionReuse
	asked  time.Time
}

// Request implements kmsg.Requestor.
func (q queued) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return q.caller.call(ctx, q.reuse, q.asked, req)
}

// topicPartitions names some partitions of a topic.
type topicPartitions struct {
	topic      string
	partitions []int32
}

func (t topicPartitions) weight() int { return 1 + len(t.partitions) }

// partitionsByTopic merges items, and names each partition once. Kafka refuses a partition that is named twice.
func partitionsByTopic(items []topicPartitions) map[string][]int32 {
	merged := make(map[string][]int32)
	for _, item := range items {
		merged[item.topic] = append(merged[item.topic], item.partitions...)
	}
	for topic, partitions := range merged {
		merged[topic] = distinct(partitions)
	}
	return merged
}

func distinct[T cmp.Ordered](all []T) []T {
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// partitionKey indexes a response by partition.
type partitionKey struct {
	topic     string
	partition int32
}

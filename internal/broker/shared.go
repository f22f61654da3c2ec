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
	queue  coalesce.Queue[question[Item], Response]
	caller *caller
	reuse  connectionReuse
	send   sendFunc[Item, Response]
}

type question[Item any] struct {
	item  Item
	asked time.Time
	ctx   context.Context // of its caller
}

func (q question[Item]) abandoned() bool { return q.ctx.Err() != nil }

// sendFunc sends one request for all items. Items without a coalesce.Traits.Key may repeat.
type sendFunc[Item, Response any] func(ctx context.Context, to kmsg.Requestor, items []Item) (Response, error)

// newShared is for reads.
func newShared[Item, Response any](c *caller, limit int, send sendFunc[Item, Response]) *shared[Item, Response] {
	s := sharedOn(c, reuseAndRepeat, limit, send)
	s.queue.Send = s.read
	return s
}

// newSharedChanges is for requests that the broker must execute in their order. Unless reuse is reuseAndRepeat, it executes each
// at most once.
func newSharedChanges[Item, Response any](c *caller, reuse connectionReuse, limit int, send sendFunc[Item, Response]) *shared[Item, Response] {
	s := sharedOn(c, reuse, limit, send)
	s.queue.Send = s.change
	s.queue.Finish = true
	return s
}

func sharedOn[Item, Response any](c *caller, reuse connectionReuse, limit int, send sendFunc[Item, Response]) *shared[Item, Response] {
	s := &shared[Item, Response]{caller: c, reuse: reuse, send: send}
	s.queue.Limit = limit
	if reuse == reuseAndRepeat {
		s.queue.Split = mayBeOneItem
	}
	c.queues = append(c.queues, &s.queue)
	return s
}

func (s *shared[Item, Response]) read(ctx context.Context, questions []question[Item]) (Response, error) {
	return s.request(ctx, questions, nil)
}

// change leaves out the items whose callers have left. A broker that pauses can delay the connection for seconds, and a caller
// that has left no longer holds the lock or the permit that justified its change.
func (s *shared[Item, Response]) change(ctx context.Context, questions []question[Item]) (resp Response, err error) {
	anyAbandoned := func() bool { return slices.ContainsFunc(questions, question[Item].abandoned) }
	for {
		questions = slices.DeleteFunc(questions, question[Item].abandoned)
		if len(questions) == 0 {
			return resp, errWithdrawn
		}
		resp, err = s.request(ctx, questions, anyAbandoned)
		if !errors.Is(err, errWithdrawn) {
			return resp, err
		}
	}
}

func (s *shared[Item, Response]) request(ctx context.Context, questions []question[Item], withdrawn func() bool) (Response, error) {
	items := make([]Item, len(questions))
	for i, q := range questions {
		items[i] = q.item
	}
	newest := questions[len(questions)-1]
	return s.send(ctx, queued{s.caller, sending{reuse: s.reuse, asked: newest.asked, withdrawn: withdrawn}}, items)
}

// ask returns the response to a request that was sent after the call. If ctx ends first, the item may or may not have been sent.
func (s *shared[Item, Response]) ask(ctx context.Context, item Item, traits coalesce.Traits) (Response, error) {
	resp, err := s.queue.Do(ctx, question[Item]{item: item, asked: time.Now(), ctx: ctx}, traits)
	if ctx.Err() != nil { // the response may lack the item
		var none Response
		return none, fmt.Errorf("%w: %w", ErrConnLost, context.Cause(ctx))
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
	how    sending
}

// Request implements kmsg.Requestor.
func (q queued) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return q.caller.call(ctx, q.how, req)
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

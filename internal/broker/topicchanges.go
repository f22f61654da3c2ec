package broker

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// maxChangeRecords bounds the metadata records that one request causes. Kafka refuses a
// whole request above 10,000, and one topic must not be refused because of others.
const maxChangeRecords = 1000

type changeKind uint8

const (
	changeValidate changeKind = iota
	changeCreate
	changeDelete
)

// topicChange is a validation, creation or deletion of one topic.
type topicChange struct {
	kind    changeKind
	topic   kmsg.CreateTopicsRequestTopic // a deletion has only the name
	waiting context.Context
	done    chan error // capacity 1
}

// topicChanges batches concurrent topic changes into one request. Kafka forwards one request at a time to its controller, and
// each waits for an fsync. Changes of one name keep their order. Safe for use by many goroutines.
type topicChanges struct {
	caller *caller // a separate connection, so that reads do not wait for the controller
	sender sync.WaitGroup

	mu      sync.Mutex // guards the fields below
	queue   []*topicChange
	sending bool
	closed  bool
}

// do returns the broker's response. If ctx ends first, the change may or may not be made.
func (c *topicChanges) do(ctx context.Context, kind changeKind, topic kmsg.CreateTopicsRequestTopic) error {
	ctx, cancel := context.WithTimeout(ctx, c.caller.cfg.RequestTimeout)
	defer cancel()
	change := &topicChange{kind: kind, topic: topic, waiting: ctx, done: make(chan error, 1)}
	c.add(change)
	select {
	case err := <-change.done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrConnLost, context.Cause(ctx))
	}
}

func (c *topicChanges) add(change *topicChange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		change.done <- ErrClosed
		return
	}
	c.queue = append(c.queue, change)
	if !c.sending {
		c.sending = true
		c.sender.Go(c.sendAll)
	}
}

func (c *topicChanges) sendAll() {
	for changes := c.next(); len(changes) > 0; changes = c.next() {
		send := c.create
		if changes[0].kind == changeDelete {
			send = c.delete
		}
		answers, err := send(changes)
		if err == nil {
			err = fmt.Errorf("%w: the topic is missing from the response", ErrMalformed)
		}
		for _, change := range changes {
			answer, ok := answers[change.topic.Topic]
			if !ok {
				answer = err
			}
			change.done <- answer
		}
	}
}

// next takes the oldest change from the queue, with the changes that can share its request.
func (c *topicChanges) next() (taken []*topicChange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var left []*topicChange
	named := make(map[string]bool)
	records := 0
	for _, change := range c.queue {
		if change.waiting.Err() != nil {
			continue
		}
		name := kafkawire.FoldTopicName(change.topic.Topic)
		more := 1 + int(change.topic.NumPartitions) + len(change.topic.Configs)
		if len(taken) == 0 || change.kind == taken[0].kind && !named[name] && records+more <= maxChangeRecords {
			taken, records = append(taken, change), records+more
		} else {
			left = append(left, change)
		}
		named[name] = true
	}
	c.queue, c.sending = left, len(taken) > 0
	return taken
}

func (c *topicChanges) create(changes []*topicChange) (map[string]error, error) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis, req.ValidateOnly = int32(adminTimeout/time.Millisecond), changes[0].kind == changeValidate
	for _, change := range changes {
		req.Topics = append(req.Topics, change.topic)
	}
	resp, err := req.RequestWith(c.caller.ctx, once{c.caller})
	if err != nil {
		return nil, err
	}
	answers := make(map[string]error, len(changes))
	for _, t := range resp.Topics {
		answers[t.Topic] = codeError(t.ErrorCode, t.ErrorMessage)
	}
	return answers, nil
}

func (c *topicChanges) delete(changes []*topicChange) (map[string]error, error) {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = int32(adminTimeout / time.Millisecond)
	for _, change := range changes {
		req.TopicNames = append(req.TopicNames, change.topic.Topic)
	}
	resp, err := req.RequestWith(c.caller.ctx, once{c.caller})
	if err != nil {
		return nil, err
	}
	answers := make(map[string]error, len(changes))
	for _, t := range resp.Topics {
		if t.Topic != nil {
			answers[*t.Topic] = codeError(t.ErrorCode, t.ErrorMessage)
		}
	}
	return answers, nil
}

// close fails all changes and returns when the sender has ended. Idempotent.
func (c *topicChanges) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.caller.close()
	c.sender.Wait()
}

package cluster

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/proxy"
)

// producerBlock is how many producer ids a node reserves at once.
const producerBlock = 1000

// producerIDs hands out the ids of a reserved block.
type producerIDs struct {
	lock      chan struct{} // capacity 1: a token in it locks the fields below
	next, end int64
}

func newProducerIDs() producerIDs { return producerIDs{lock: make(chan struct{}, 1)} }

// ProducerID implements proxy.Cluster.
func (c *Requests) ProducerID(ctx context.Context) (int64, error) {
	select {
	case c.producerIDs.lock <- struct{}{}:
		defer func() { <-c.producerIDs.lock }()
	case <-ctx.Done(): // another caller still waits for a block
		return 0, &proxy.KafkaError{Code: kerr.RequestTimedOut.Code, Message: "no producer id was given out in time"}
	}
	if c.producerIDs.next == c.producerIDs.end {
		r, err := c.Submit(ctx, fsm.CatalogGroup, fsm.KindAllocateProducers, fsm.AllocateProducers{Count: producerBlock})
		if err != nil {
			return 0, err
		}
		c.producerIDs.next, c.producerIDs.end = r.FirstProducerID, r.FirstProducerID+producerBlock
	}
	id := c.producerIDs.next
	c.producerIDs.next++
	return id, nil
}

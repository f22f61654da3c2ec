package requests

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/proxy"
)

// producerBlock is how many producer ids a node reserves at once.
const producerBlock = 1000

// blockLifetime is how long a node hands out ids of one block. The limit ensures that a new producer has a higher id than every
// expired or evicted producer, so that partitions can tell the two apart.
const blockLifetime = fsm.ProducerProtectionMs * time.Millisecond / 3

// producerIDs hands out the ids of a reserved block.
type producerIDs struct {
	lock      chan struct{} // capacity 1: a token in it locks the fields below
	next, end int64
	reserved  time.Time
}

func newProducerIDs() producerIDs { return producerIDs{lock: make(chan struct{}, 1)} }

// ProducerID implements proxy.Cluster.
func (rq *Requests) ProducerID(ctx context.Context) (int64, error) {
	select {
	case rq.producerIDs.lock <- struct{}{}:
		defer func() { <-rq.producerIDs.lock }()
	case <-ctx.Done(): // another caller still waits for a block
		return 0, &proxy.KafkaError{Code: kerr.RequestTimedOut.Code, Message: "no producer id was allocated in time"}
	}
	if rq.producerIDs.next == rq.producerIDs.end || time.Since(rq.producerIDs.reserved) > blockLifetime {
		first, err := rq.allocateProducers(ctx)
		if err != nil {
			return 0, err
		}
		rq.producerIDs.next = first
		rq.producerIDs.end = first + producerBlock
		rq.producerIDs.reserved = time.Now()
	}
	id := rq.producerIDs.next
	rq.producerIDs.next++
	return id, nil
}

// allocateProducers reserves a block, and returns its first id.
func (rq *Requests) allocateProducers(ctx context.Context) (int64, error) {
	// A new cluster has no feature level yet, and its first block must follow the clock too.
	if err := rq.awaitMinLevel(ctx); err != nil {
		return 0, err
	}

	block := fsm.AllocateProducers{Count: producerBlock}
	if rq.node.FeatureLevel() >= fsm.ClockProducersLevel {
		block.From = fsm.ProducerIDAt(time.Now().UnixMicro())
	}
	r, err := rq.Submit(ctx, fsm.CatalogGroup, fsm.KindAllocateProducers, block)
	return r.FirstProducerID, err
}

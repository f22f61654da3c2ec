package requests

import (
	"context"
)

// The tests that run whole nodes see this much of the inside.

const (
	ForgetAtOnce  = forgetAtOnce
	ProducerBlock = producerBlock

	MaxGroupVisits = maxGroupVisits
)

var ErrClosing = errClosing

func (rq *Requests) ExpireOffsets(ctx context.Context) error { return rq.expireOffsets(ctx) }

// HoldProducerIDs does what a caller does that waits for a block of producer ids.
func (rq *Requests) HoldProducerIDs() { rq.producerIDs.lock <- struct{}{} }

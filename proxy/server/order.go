package server

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
)

// Kafka serves one request of a connection at a time, and clients count on that. A node serves
// several at once, so a request waits for the earlier ones on which it depends.

// earlier tracks a connection's in-flight requests, by the state that they change.
type earlier struct {
	offsets      pendingRequests // committed offsets
	transactions pendingRequests // a transaction, at its coordinator
	batches      pendingRequests // a partition, in a transaction
}

// pendingRequests holds the doneCh of each request's slot.
type pendingRequests []<-chan struct{}

func (p *pendingRequests) add(s *slot) { *p = append(slices.DeleteFunc(*p, watch.Closed), s.doneCh) }

// keepOrder waits for the requests that must precede this one. Produce does that itself (checkTransaction).
func (c *conn) keepOrder(s *slot) (err error) {
	if s.key == int16(kmsg.OffsetForLeaderEpoch) {
		c.hurryValidation()
	}
	c.endMemoryPoll()
	e := &c.earlier
	switch kmsg.Key(s.key) {
	case kmsg.OffsetCommit, kmsg.OffsetDelete:
		err = c.await(e.transactions)
		e.offsets.add(s)
	case kmsg.OffsetFetch, kmsg.DescribeGroups, kmsg.ListGroups:
		err = c.await(e.offsets, e.transactions)
	case kmsg.InitProducerID, kmsg.EndTxn:
		err = c.await(e.transactions, e.batches)
		e.transactions.add(s)
	case kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn, kmsg.TxnOffsetCommit:
		err = c.await(e.transactions)
		e.transactions.add(s)
	case kmsg.DeleteGroups, kmsg.DescribeTransactions, kmsg.ListTransactions:
		err = c.await(e.transactions)
	case kmsg.DescribeProducers:
		err = c.await(e.transactions, e.batches)
	}
	return err
}

// await waits until the requests have their responses. It fails if the connection has ended, possibly because of one of them.
func (c *conn) await(lists ...pendingRequests) error {
	for _, list := range lists {
		for _, done := range list {
			select {
			case <-done:
			case <-c.Context.Done():
			}
			if err := context.Cause(c.Context); err != nil {
				return err
			}
		}
	}
	return nil
}

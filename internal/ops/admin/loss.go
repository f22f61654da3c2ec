package admin

import (
	"context"
	"errors"
	"net/url"
	"strconv"

	"lockstep/internal/cluster/monitor"
)

// orderLoss accepts the loss of a partition's offsets from ?from= to below ?to=.
func (s *Server) orderLoss(ctx context.Context, q url.Values) ([]string, error) {
	partition, err1 := number(q, "partition", 32)
	from, err2 := number(q, "from", 64)
	to, err3 := number(q, "to", 64)
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	return nil, s.cluster.AcceptLoss(ctx, q.Get("topic"), int32(partition), from, to)
}

// LastReplicas returns the partitions of which the node at addr has what is left.
func (c *Client) LastReplicas(ctx context.Context, addr string) (all []monitor.LastReplica, err error) {
	_, err = c.askFor(ctx, &all, addr, "for the partitions without a complete replica", "/loss", nil)
	return all, err
}

// AcceptLoss gives up the offsets of a partition from from to below to.
func (c *Client) AcceptLoss(ctx context.Context, addr, topic string, partition int32, from, to int64) error {
	q := digestQuery(topic, partition)
	q.Set("from", strconv.FormatInt(from, 10))
	q.Set("to", strconv.FormatInt(to, 10))
	return c.order(ctx, addr, "/loss", q)
}

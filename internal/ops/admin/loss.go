package admin

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"

	"lockstep/internal/cluster/monitor"
)

// losses lists what accept-loss would give up.
func (s *Server) losses(w http.ResponseWriter, r *http.Request) {
	serveJSON(func() []monitor.LastReplica { return s.cluster.Losses(r.Context()) })(w, r)
}

// acceptLoss accepts the loss of a partition's offsets [from, to).
func (s *Server) acceptLoss(ctx context.Context, q url.Values) ([]string, error) {
	partition, err1 := number(q, "partition", 32)
	from, err2 := number(q, "from", 64)
	to, err3 := number(q, "to", 64)
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	return nil, s.cluster.AcceptLoss(ctx, q.Get("topic"), int32(partition), from, to)
}

// LastReplicas returns the partitions whose only remaining replica is incomplete and on the node at addr.
func (c *Client) LastReplicas(ctx context.Context, addr string) (all []monitor.LastReplica, err error) {
	_, err = c.askFor(ctx, &all, addr, "for the partitions without a complete replica", "/loss", nil)
	return all, err
}

// AcceptLoss marks the offsets [from, to) of a partition as permanently lost.
func (c *Client) AcceptLoss(ctx context.Context, addr, topic string, partition int32, from, to int64) error {
	q := digestQuery(topic, partition)
	q.Set("from", strconv.FormatInt(from, 10))
	q.Set("to", strconv.FormatInt(to, 10))
	return c.post(ctx, addr, "/loss", q)
}

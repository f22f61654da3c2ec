package admin

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
)

// replaceState makes this node take another node's state of a Raft group.
func (s *Server) replaceState(_ context.Context, q url.Values) ([]string, error) {
	group, err := number(q, "group", 32)
	if err != nil {
		return nil, err
	}
	from, err := nodeID(q.Get("from"))
	if err != nil {
		return nil, fmt.Errorf("%w: ?from=%q is not a node", errBadRequest, q.Get("from"))
	}

	s.cfg.Logger.Info("command to take another node's state of a Raft group", "group", group, "from", from)
	return nil, s.cluster.Divergence.TakeStateOf(uint32(group), from)
}

// ReplaceState makes the node at addr give up its state of a Raft group for that of another node.
func (c *Client) ReplaceState(ctx context.Context, addr string, group uint32, from int32) error {
	return c.post(ctx, addr, "/state", url.Values{"group": {strconv.Itoa(int(group))}, "from": {strconv.Itoa(int(from))}})
}

package admin

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"lockstep/internal/cluster/controller"
	"lockstep/internal/sys/words"
)

// placeGroup moves a Raft group to a set of nodes.
func (s *Server) placeGroup(ctx context.Context, q url.Values) ([]string, error) {
	group, err := number(q, "group", 32)
	if err != nil {
		return nil, err
	}
	since, err := number(q, "since", 64)
	if err != nil {
		return nil, err
	}
	var nodes []int32
	for part := range strings.SplitSeq(q.Get("nodes"), ",") {
		id, err := nodeID(part)
		if err != nil {
			return nil, fmt.Errorf("%w: ?nodes=%q is not a list of nodes", errBadRequest, q.Get("nodes"))
		}
		nodes = append(nodes, id)
	}
	s.cfg.Logger.Info("command to place a Raft group", "group", group, "nodes", fmt.Sprint(nodes))
	return nil, s.cluster.PlaceGroup(ctx, uint32(group), nodes, uint64(since))
}

// Placement returns the nodes that host each Raft group, now and after a rebalance.
func (c *Client) Placement(ctx context.Context, addr string) (p controller.PlacementReport, raw []byte, err error) {
	raw, err = c.askFor(ctx, &p, addr, "for the placement", "/placement", nil)
	return p, raw, err
}

// PlaceGroup moves a Raft group to a set of nodes. since is the version of the placement that the caller has
// seen.
func (c *Client) PlaceGroup(ctx context.Context, addr string, group uint32, nodes []int32, since uint64) error {
	ids := words.Each(nodes)
	return c.post(ctx, addr, "/placement", url.Values{"group": {strconv.Itoa(int(group))}, "nodes": {strings.Join(ids, ",")},
		"since": {strconv.FormatUint(since, 10)}})
}

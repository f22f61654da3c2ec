package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/controller"
	"lockstep/internal/cluster/logrescue"
)

// losses lists what accept-loss would give up.
func (s *Server) losses(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, s.cluster.Losses(r.Context()))
}

// acceptLoss irreversibly gives up a partition's offsets [from, to).
func (s *Server) acceptLoss(ctx context.Context, q url.Values) ([]string, error) {
	partition, err1 := number(q, "partition", 32)
	from, err2 := number(q, "from", 64)
	to, err3 := number(q, "to", 64)
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	return nil, s.cluster.AcceptLoss(ctx, q.Get("topic"), int32(partition), from, to)
}

// saveLosses saves what the Raft logs have of the losses that are about to be accepted.
func (s *Server) saveLosses(ctx context.Context, q url.Values) (logrescue.Report, error) {
	var named []controller.NamedLoss
	if err := json.Unmarshal([]byte(q.Get("losses")), &named); err != nil {
		return logrescue.Report{}, fmt.Errorf("?losses= is not a list of losses: %w", err)
	}

	losses, err := s.cluster.CheckLosses(ctx, named)
	if err != nil {
		return logrescue.Report{}, err
	}
	return s.cfg.Saved.SaveLosses(ctx, losses)
}

// lossesInRequest keeps a request below the server's limit for headers, whatever the topics' names.
const lossesInRequest = 2000

// SaveLosses has a node save what the running nodes' Raft logs have of the losses. It precedes AcceptLoss.
func (c *Client) SaveLosses(ctx context.Context, addr string, losses []controller.NamedLoss) (all logrescue.Report, err error) {
	for some := range slices.Chunk(losses, lossesInRequest) {
		raw, err := json.Marshal(some)
		if err != nil {
			return all, err
		}

		r, err := askLong[logrescue.Report](ctx, c, addr, "/saved/losses", url.Values{"losses": {string(raw)}})
		if err != nil {
			return all, err
		}
		all.Saved = append(all.Saved, r.Saved...)
		all.Warnings = append(all.Warnings, r.Warnings...)
	}
	return all, nil
}

// LastReplicas returns the partitions whose only remaining replica is incomplete and on the node at addr.
func (c *Client) LastReplicas(ctx context.Context, addr string) ([]announce.LastReplica, error) {
	return get[[]announce.LastReplica](ctx, c, addr, "for the partitions without a complete replica", "/loss", nil)
}

// AcceptLoss marks the offsets [from, to) of a partition as permanently lost.
func (c *Client) AcceptLoss(ctx context.Context, addr, topic string, partition int32, from, to int64) error {
	q := digestQuery(topic, partition)
	q.Set("from", strconv.FormatInt(from, 10))
	q.Set("to", strconv.FormatInt(to, 10))
	return c.post(ctx, addr, "/loss", q)
}

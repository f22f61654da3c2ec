package admin

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strconv"

	"lockstep/internal/adopt/readopt"
)

// readopt has a cluster of one adopt a quarantined topic again. It reads the whole topic.
func (s *Server) readopt(ctx context.Context, q url.Values) (readopt.Result, error) {
	r := readopt.Request{Topic: q.Get("topic"), AcceptLoss: q.Get("accept_loss") == "true", Discard: q.Get("discard") == "true"}
	return s.cfg.Migration.Readopter.Readopt(ctx, r)
}

// Readopt returns when a cluster of one serves a quarantined topic again. A larger cluster does nothing, and sets HasPeers.
func (c *Client) Readopt(ctx context.Context, addr string, r readopt.Request) (*readopt.Result, error) {
	q := url.Values{"topic": {r.Topic}, "accept_loss": {strconv.FormatBool(r.AcceptLoss)}, "discard": {strconv.FormatBool(r.Discard)}}
	result, err := askLong[readopt.Result](ctx, c, addr, "/readopt", q)
	if errors.Is(err, errCutShort) {
		return nil, fmt.Errorf("%w; run the command again if lockstep status still reports the topic", err)
	}
	return result, err
}

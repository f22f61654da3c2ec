package admin

import (
	"context"
	"errors"
	"fmt"
	"net/url"

	"lockstep/fsm"
)

var errLacksAuthorizer = errors.New("the cluster requires an authorizer, and the broker has none: set its authorizer.class.name")

// changeAuthorizer begins to turn authorization on or off.
func (s *Server) changeAuthorizer(ctx context.Context, q url.Values) ([]string, error) {
	to := fsm.Authorizer(q.Get("state"))
	if !to.Changing() {
		return nil, fmt.Errorf("%w: ?state=%q is neither %s nor %s", errBadRequest, to, fsm.AuthorizerAdding, fsm.AuthorizerRemoving)
	}

	s.cfg.Logger.Warn("command to change the brokers' authorizer", "state", to)
	return s.cluster.ChangeAuthorizer(ctx, to)
}

// ChangeAuthorizer lets the brokers differ while an authorizer is added or removed.
func (c *Client) ChangeAuthorizer(ctx context.Context, addr string, to fsm.Authorizer) (warnings []string, err error) {
	return c.postWithWarnings(ctx, addr, "/authorizer", url.Values{"state": {string(to)}})
}

package admin

import (
	"context"
	"fmt"
	"net/url"

	"lockstep/internal/adopt/exchange"
)

// The steps of a broker exchange, which replaces the broker of the requested node with an empty one.
const (
	ExchangeBegin  = "begin"
	ExchangeFinish = "finish"
)

func (s *Server) exchange(ctx context.Context, q url.Values) (exchange.Result, error) {
	switch q.Get("step") {
	case ExchangeBegin:
		return s.cfg.Migration.Exchange.Begin(ctx, q["leave_behind"])
	case ExchangeFinish:
		return s.cfg.Migration.Exchange.Finish(ctx)
	}
	return exchange.Result{}, fmt.Errorf("%w: ?step= is %s or %s", errBadRequest, ExchangeBegin, ExchangeFinish)
}

// Exchange has the node check the step's preconditions once, and execute the step if they hold.
func (c *Client) Exchange(ctx context.Context, addr, step string, leaveBehind []string) (*exchange.Result, error) {
	return askLong[exchange.Result](ctx, c, addr, "/exchange", url.Values{"step": {step}, "leave_behind": leaveBehind})
}

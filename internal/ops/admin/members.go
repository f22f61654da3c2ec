package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/cluster/status"
)

// Orders for members. Any node accepts them.
const (
	OrderAdd     = "add"
	OrderRemove  = "remove"
	OrderReplace = "replace"
	OrderExcuse  = "excuse"
	OrderDrain   = "drain"
	OrderUndrain = "undrain"
	// OrderAddWitness is no parameter of OrderAdd, which an older node would ignore.
	OrderAddWitness = "add-witness"
)

// errBadOrder is returned when an order's parameters are wrong.
var errBadOrder = errors.New("bad order")

// orderTaken is the answer to an accepted order.
type orderTaken struct {
	Ordered  bool     `json:"ordered"`
	Warnings []string `json:"warnings,omitempty"` // for the operator
}

func handleOrder(do func(context.Context, url.Values) (warnings []string, err error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch warnings, err := do(r.Context(), r.URL.Query()); {
		case errors.Is(err, errBadOrder):
			writeError(w, http.StatusBadRequest, err)
		case err != nil:
			writeError(w, http.StatusConflict, err)
		default:
			writeJSON(w, http.StatusOK, orderTaken{true, warnings})
		}
	}
}

func number(q url.Values, name string, bits int) (int64, error) {
	n, err := strconv.ParseInt(q.Get(name), 10, bits)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("%w: ?%s=%q is not a number", errBadOrder, name, q.Get(name))
	}
	return n, nil
}

func (s *Server) orderMember(ctx context.Context, q url.Values) ([]string, error) {
	id, err := number(q, "node", 32)
	if err != nil {
		return nil, err
	}
	s.cfg.Logger.Info("membership command", "order", q.Get("order"), "node", id)
	switch q.Get("order") {
	case OrderAdd:
		return nil, s.cluster.AddNode(ctx, int32(id), q.Get("address"))
	case OrderAddWitness:
		return nil, s.cluster.AddWitness(ctx, int32(id), q.Get("address"))
	case OrderExcuse:
		return s.cluster.Excuse(ctx, int32(id))
	case OrderDrain:
		return s.cluster.Drain(ctx, int32(id), true)
	case OrderUndrain:
		return s.cluster.Drain(ctx, int32(id), false)
	case OrderRemove:
		return s.cluster.RemoveNode(ctx, int32(id), false)
	case OrderReplace:
		return s.cluster.RemoveNode(ctx, int32(id), true)
	}
	return nil, fmt.Errorf("%w: ?order= is %s, %s, %s, %s, %s, %s or %s", errBadOrder,
		OrderAdd, OrderAddWitness, OrderDrain, OrderUndrain, OrderExcuse, OrderRemove, OrderReplace)
}

func (s *Server) orderTransfer(ctx context.Context, q url.Values) ([]string, error) {
	group, err := number(q, "group", 32)
	if err != nil {
		return nil, err
	}
	to, err := number(q, "to", 32)
	if err != nil {
		return nil, err
	}
	return nil, s.cluster.Transfer(ctx, uint32(group), int32(to))
}

// orderLogLevel changes this node's log level until the node ends.
func (s *Server) orderLogLevel(_ context.Context, q url.Values) ([]string, error) {
	level := hclog.LevelFromString(q.Get("level"))
	if level == hclog.NoLevel {
		return nil, fmt.Errorf("%w: ?level= is trace, debug, info, warn or error", errBadOrder)
	}
	s.cfg.Logger.Info("log level changes", "level", level.String())
	s.cfg.Logger.SetLevel(level)
	return nil, nil
}

// Members returns the state of all nodes.
func (c *Client) Members(ctx context.Context, addr string) (ms []status.Member, raw []byte, err error) {
	raw, err = c.askFor(ctx, &ms, addr, "for the members", "/members", nil)
	return ms, raw, err
}

// OrderMember gives an order for a node. address is for OrderAdd and OrderAddWitness. It
// returns the node's warnings.
func (c *Client) OrderMember(ctx context.Context, addr, order string, node int32, address string) (warnings []string, err error) {
	return c.orderWithWarnings(ctx, addr, "/members", url.Values{"order": {order}, "node": {strconv.Itoa(int(node))}, "address": {address}})
}

// Transfer hands a group's leadership to a node, 0 for the best follower.
func (c *Client) Transfer(ctx context.Context, addr string, group uint32, to int32) error {
	return c.order(ctx, addr, "/transfer", url.Values{"group": {strconv.Itoa(int(group))}, "to": {strconv.Itoa(int(to))}})
}

// LogLevel changes a node's log level.
func (c *Client) LogLevel(ctx context.Context, addr, level string) error {
	return c.order(ctx, addr, "/log-level", url.Values{"level": {level}})
}

func (c *Client) order(ctx context.Context, addr, path string, q url.Values) error {
	_, err := c.orderWithWarnings(ctx, addr, path, q)
	return err
}

func (c *Client) orderWithWarnings(ctx context.Context, addr, path string, q url.Values) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout+askTimeout/2)
	defer cancel()
	resp, err := c.do(ctx, http.MethodPost, addr, path, q)
	if err != nil {
		return nil, fmt.Errorf("send the command to %s: %w", addr, err)
	}
	defer resp.Body.Close()
	var taken orderTaken
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(&taken); err != nil {
		return nil, fmt.Errorf("%s accepted the command, but its response cannot be read: %w", addr, err)
	}
	return taken.Warnings, nil
}

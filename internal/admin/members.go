package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
)

// The actions of POST /members, which any node accepts. Excusing a node stops the Raft logs from waiting for its broker.
const (
	MemberAdd     = "add"
	MemberRemove  = "remove"
	MemberReplace = "replace"
	MemberExcuse  = "excuse"
	MemberDrain   = "drain"
	MemberUndrain = "undrain"
	// MemberAddWitness adds a node without a broker.
	MemberAddWitness = "add-witness"
)

// errBadRequest is returned when a request's parameters are wrong.
var errBadRequest = errors.New("bad request")

// acceptedResponse is the response to an accepted request. The change may still be in progress.
type acceptedResponse struct {
	Accepted bool     `json:"ordered"`
	Warnings []string `json:"warnings,omitempty"` // for the operator
}

// handleChange responds with 409 if the cluster refused the change or did not finish it. After a timeout, the change may still take
// effect.
func handleChange(do func(context.Context, url.Values) (warnings []string, err error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch warnings, err := do(r.Context(), r.URL.Query()); {
		case errors.Is(err, errBadRequest):
			writeError(w, http.StatusBadRequest, err)
		case err != nil:
			writeError(w, http.StatusConflict, err)
		default:
			writeJSON(w, http.StatusOK, acceptedResponse{true, warnings})
		}
	}
}

func number(q url.Values, name string, bits int) (int64, error) {
	n, err := strconv.ParseInt(q.Get(name), 10, bits)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("%w: ?%s=%q is not a number", errBadRequest, name, q.Get(name))
	}
	return n, nil
}

func (s *Server) changeMember(ctx context.Context, q url.Values) ([]string, error) {
	id, err := number(q, "node", 32)
	if err != nil {
		return nil, err
	}
	s.cfg.Logger.Info("membership command", "action", q.Get("order"), "node", id)

	given, err := s.checkOtherCluster(ctx, int32(id), q)
	if err != nil {
		return nil, err
	}
	warnings, err := s.orderMember(ctx, int32(id), q, len(given) > 0)
	return append(given, warnings...), err
}

// checkOtherCluster refuses an order that gives up the records of another cluster, unless it says discard. Both the refusal and
// the warning name them.
func (s *Server) checkOtherCluster(ctx context.Context, id int32, q url.Values) (warnings []string, err error) {
	order := q.Get("order")
	if !slices.Contains([]string{MemberAdd, MemberAddWitness, MemberRemove, MemberReplace}, order) {
		return nil, nil
	}

	why := s.cluster.OtherCluster(ctx, id)
	if why == "" {
		return nil, nil
	}
	if q.Get("discard") != "true" {
		err := fmt.Errorf("nothing was changed: %s. This would discard the records of node %d: to do that, run lockstep members %s %[2]d "+
			"with --discard",
			why, id, strings.TrimSuffix(order, "-witness"))
		return nil, finding.Mark(finding.TwoClusters, err)
	}

	s.cfg.Logger.Warn("an operator discards a member of another cluster", "node", id, "reason", why)
	return []string{fmt.Sprintf("the records of node %d are discarded, and remain only on its own disks: %s", id, why)}, nil
}

func (s *Server) orderMember(ctx context.Context, id int32, q url.Values, discards bool) ([]string, error) {
	switch q.Get("order") {
	case MemberAdd:
		return nil, s.cluster.AddNode(ctx, id, q.Get("address"))
	case MemberAddWitness:
		return nil, s.cluster.AddWitness(ctx, id, q.Get("address"))
	case MemberExcuse:
		return s.cluster.Excuse(ctx, id)
	case MemberDrain:
		return s.cluster.Drain(ctx, id, true)
	case MemberUndrain:
		return s.cluster.Drain(ctx, id, false)
	case MemberRemove:
		if discards {
			return s.cluster.DiscardNode(ctx, id)
		}
		return s.cluster.RemoveNode(ctx, id, false)
	case MemberReplace:
		return s.cluster.RemoveNode(ctx, id, true)
	}
	return nil, fmt.Errorf("%w: ?order= is %s, %s, %s, %s, %s, %s or %s", errBadRequest,
		MemberAdd, MemberAddWitness, MemberDrain, MemberUndrain, MemberExcuse, MemberRemove, MemberReplace)
}

func (s *Server) transfer(ctx context.Context, q url.Values) ([]string, error) {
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

// setLogLevel changes this node's log level until the node ends.
func (s *Server) setLogLevel(_ context.Context, q url.Values) ([]string, error) {
	level := hclog.LevelFromString(q.Get("level"))
	if level == hclog.NoLevel {
		return nil, fmt.Errorf("%w: ?level= is trace, debug, info, warn or error", errBadRequest)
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

// MemberChange is an action for a node.
type MemberChange struct {
	Action  string
	Node    int32
	Address string // for MemberAdd and MemberAddWitness
	Discard bool   // even if the node is a member of another cluster
}

// ChangeMember requests a change, and returns the node's warnings.
func (c *Client) ChangeMember(ctx context.Context, addr string, m MemberChange) (warnings []string, err error) {
	q := url.Values{"order": {m.Action}, "node": {strconv.Itoa(int(m.Node))}, "address": {m.Address}}
	if m.Discard {
		q.Set("discard", "true")
	}
	return c.postWithWarnings(ctx, addr, "/members", q)
}

// Transfer hands a Raft group's leadership to a node, 0 for the best follower.
func (c *Client) Transfer(ctx context.Context, addr string, group uint32, to int32) error {
	return c.post(ctx, addr, "/transfer", url.Values{"group": {strconv.Itoa(int(group))}, "to": {strconv.Itoa(int(to))}})
}

// LogLevel changes a node's log level.
func (c *Client) LogLevel(ctx context.Context, addr, level string) error {
	return c.post(ctx, addr, "/log-level", url.Values{"level": {level}})
}

func (c *Client) post(ctx context.Context, addr, path string, q url.Values) error {
	_, err := c.postWithWarnings(ctx, addr, path, q)
	return err
}

func (c *Client) postWithWarnings(ctx context.Context, addr, path string, q url.Values) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout+askTimeout/2)
	defer cancel()
	resp, err := c.do(ctx, http.MethodPost, addr, path, q)
	if refusal, ok := errors.AsType[*ResponseError](err); ok && refusal.Status == http.StatusConflict {
		return nil, err // the command did arrive
	}
	if err != nil {
		return nil, fmt.Errorf("send the command to %s: %w", addr, err)
	}
	defer resp.Body.Close()
	var taken acceptedResponse
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxResponse)).Decode(&taken); err != nil {
		return nil, fmt.Errorf("%s accepted the command, but its response cannot be read: %w", addr, err)
	}
	return taken.Warnings, nil
}

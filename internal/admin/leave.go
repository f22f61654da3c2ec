package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"lockstep/internal/adopt"
	"lockstep/internal/adopt/exchange"
	"lockstep/internal/adopt/leaving"
	"lockstep/internal/adopt/readopt"
)

// Migration has what puts a node in front of a broker, replaces that broker, or takes the node away.
type Migration struct {
	// Readopter is nil on a witness.
	Readopter *readopt.Readopter

	// BeforeChange, if not nil, must succeed before a request that changes something is executed.
	BeforeChange func() error
	// Exchange is nil on a witness.
	Exchange *exchange.Exchange
	Leaver   Leaver
}

// Leaver executes the stages of leaving for good on one node. Any goroutine may use it.
type Leaver interface {
	Status() LeaveStatus
	// SetStage returns when the stage is on disk and in force. Without disconnect, a node that may have clients stays open, and
	// returns ErrHasClients.
	SetStage(ctx context.Context, next leaving.State, disconnect bool) error
	// CheckBroker reports what would keep KeepBroker from succeeding, while the node may be open. If the clients have stopped, the
	// broker must also have every record.
	CheckBroker(ctx context.Context, clientsStopped bool) adopt.LeaveReport
	// StopIfLeft ends the process of a node that has left.
	StopIfLeft()
	// KeepBroker gives the closed node's broker all that it needs to run alone. If nothing is missing, the node has left.
	KeepBroker(ctx context.Context) adopt.LeaveReport
}

// LeaveStatus is how far a node has come in leaving, and who still uses it.
type LeaveStatus struct {
	Stage   leaving.Stage `json:"stage"`
	Kept    int32         `json:"kept,omitempty"`
	Clients []KnownClient `json:"clients,omitempty"`
	// JustOpened says that the node may have clients that have not connected again since its start.
	JustOpened bool `json:"just_opened,omitempty"`
}

// KnownClient stands for all clients on one host that have the same client id. It has no connection if it may be about to reconnect.
type KnownClient struct {
	Host        string `json:"host"`
	ClientID    string `json:"client_id"`
	Connections int    `json:"connections"`
}

// ErrHasClients is why a node does not close.
var ErrHasClients = errors.New("the node may still have clients: stop them, and run lockstep leave --keep-this-broker of this release")

// leave writes the committed offsets of consumer groups to every broker. The header is sent at once, so that the
// client does not time out. The code is therefore 200 even if a node fails, and the client must check each node's result.
func (s *Server) leave(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	o := adopt.LeaveRequest{EndTransactions: q.Get("end_transactions") == "true", Backup: q.Get("backup") == "true"}
	respondLater(w, func() any { return s.cluster.Leave(r.Context(), o) })
}

func (s *Server) keepBroker(w http.ResponseWriter, r *http.Request) {
	respondLater(w, func() any { return s.cfg.Migration.Leaver.KeepBroker(r.Context()) })
}

func (s *Server) leaveStatus(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, s.cfg.Migration.Leaver.Status())
}

func (s *Server) checkBroker(w http.ResponseWriter, r *http.Request) {
	clientsStopped := r.URL.Query().Get("clients_stopped") == "true"
	respondLater(w, func() any { return s.cfg.Migration.Leaver.CheckBroker(r.Context(), clientsStopped) })
}

func respondLater(w http.ResponseWriter, result func() any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	// Both fail if the client is gone.
	_ = http.NewResponseController(w).Flush()
	_ = json.NewEncoder(w).Encode(result())
}

// changeStage closes, opens or stops a node for lockstep leave --keep-this-broker. The records are safe only in that command's order
// of requests. The response is sent before the process may end.
func (s *Server) changeStage(w http.ResponseWriter, r *http.Request) {
	handleChange(s.setStage)(w, r)
	_ = http.NewResponseController(w).Flush() // fails if the client is gone
	if r.URL.Query().Get("stage") == string(leaving.Left) {
		s.cfg.Migration.Leaver.StopIfLeft()
	}
}

// setStage takes the id of the node that is meant, because the node may be told long after its address was noted.
func (s *Server) setStage(ctx context.Context, q url.Values) ([]string, error) {
	node, errNode := number(q, "node", 32)
	kept, errKept := number(q, "kept", 32)
	next := leaving.State{Stage: leaving.Stage(q.Get("stage")), Kept: int32(kept), Admins: map[int32]string{}}
	switch {
	case errNode != nil || errKept != nil:
		return nil, errors.Join(errNode, errKept)
	case next.Stage != leaving.Open && next.Stage != leaving.Closed && next.Stage != leaving.Left || kept == 0:
		return nil, fmt.Errorf("%w: ?stage= is %s, %s or %s, and ?kept= is a node's id", errBadRequest, leaving.Open, leaving.Closed, leaving.Left)
	case int32(node) != s.cfg.Self:
		return nil, fmt.Errorf("this address belongs to node %d, not to node %d", s.cfg.Self, node)
	}

	for _, entry := range q["admin"] {
		text, addr, _ := strings.Cut(entry, "=")
		id, err := strconv.ParseInt(text, 10, 32)
		if err != nil || addr == "" {
			return nil, fmt.Errorf("%w: ?admin=%q is not ID=ADDRESS", errBadRequest, entry)
		}
		next.Admins[int32(id)] = addr
	}

	s.cfg.Logger.Warn("command to leave the cluster", "stage", next.Stage, "kept-node", next.Kept)
	return nil, s.cfg.Migration.Leaver.SetStage(ctx, next, q.Get("disconnect") == "true")
}

// Leave writes the committed offsets of consumer groups to every broker.
func (c *Client) Leave(ctx context.Context, addr string, o adopt.LeaveRequest) (map[int32]adopt.LeaveReport, error) {
	out := make(map[int32]adopt.LeaveReport)
	q := url.Values{"end_transactions": {strconv.FormatBool(o.EndTransactions)}, "backup": {strconv.FormatBool(o.Backup)}}
	if err := c.decode(ctx, &out, http.MethodPost, addr, "/leave", q); err != nil {
		return nil, fmt.Errorf("have %s tell the brokers what was committed: %w", addr, err)
	}
	return out, nil
}

// SetStage is Leaver.SetStage on the node with this id.
func (c *Client) SetStage(ctx context.Context, addr string, node int32, next leaving.State, disconnect bool) error {
	q := url.Values{"node": {fmt.Sprint(node)}, "stage": {string(next.Stage)}, "kept": {fmt.Sprint(next.Kept)}}
	q.Set("disconnect", strconv.FormatBool(disconnect))
	for id, admin := range next.Admins {
		q.Add("admin", fmt.Sprintf("%d=%s", id, admin))
	}
	_, err := c.postWithWarnings(ctx, addr, "/leave/stage", q)
	if refusal, ok := errors.AsType[*ResponseError](err); ok && refusal.Text == ErrHasClients.Error() {
		return ErrHasClients
	}
	return err
}

// LeaveStatus is Leaver.Status.
func (c *Client) LeaveStatus(ctx context.Context, addr string) (LeaveStatus, error) {
	return get[LeaveStatus](ctx, c, addr, "for its clients", "/leave/stage", nil)
}

// CheckBroker is Leaver.CheckBroker.
func (c *Client) CheckBroker(ctx context.Context, addr string, clientsStopped bool) (r adopt.LeaveReport, err error) {
	q := url.Values{"clients_stopped": {strconv.FormatBool(clientsStopped)}}
	if err := c.decode(ctx, &r, http.MethodPost, addr, "/leave/check", q); err != nil {
		return r, fmt.Errorf("have %s check its broker: %w", addr, err)
	}
	return r, nil
}

// KeepBroker is Leaver.KeepBroker.
func (c *Client) KeepBroker(ctx context.Context, addr string) (r adopt.LeaveReport, err error) {
	if err := c.decode(ctx, &r, http.MethodPost, addr, "/leave/keep", nil); err != nil {
		return r, fmt.Errorf("have %s give its broker the offsets and configs: %w", addr, err)
	}
	return r, nil
}

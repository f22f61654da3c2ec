package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"lockstep/internal/backup"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/restore"
)

// Backups executes the admin requests about the continuous backup.
type Backups interface {
	Now(ctx context.Context, full bool) (backup.NowResult, error)
	List(ctx context.Context, topic, cluster string) (*archive.Report, error)
	Plan(ctx context.Context, o restore.Request) (*restore.Plan, error)
	Start(ctx context.Context, plan string) error
	Cancel(ctx context.Context) error
	Progress() restore.Progress
}

// handleBackups registers the backup routes. Routes that access the backup store use POST, so that they need the admin token: the
// store may charge per request, and it reveals deleted topics and other clusters.
func (s *Server) handleBackups(mux *http.ServeMux) {
	b := s.cfg.Backups
	route := func(pattern string, h http.HandlerFunc) { mux.HandleFunc(pattern, s.needsBroker(h)) }
	route("POST /backup/now", handleLong(func(ctx context.Context, q url.Values) (backup.NowResult, error) {
		return b.Now(ctx, q.Get("full") == "true")
	}))
	route("POST /backup/list", handleLong(func(ctx context.Context, q url.Values) (*archive.Report, error) {
		return b.List(ctx, q.Get("topic"), q.Get("cluster"))
	}))
	route("POST /restore/plan", handleLong(func(ctx context.Context, q url.Values) (*restore.Plan, error) {
		var o restore.Request
		if err := json.Unmarshal([]byte(q.Get("order")), &o); err != nil {
			return nil, errors.New("a plan needs ?order= with JSON")
		}
		return b.Plan(ctx, o)
	}))
	route("POST /restore/start", handleLong(func(ctx context.Context, q url.Values) (bool, error) { return true, b.Start(ctx, q.Get("plan")) }))
	route("POST /restore/cancel", handleLong(func(ctx context.Context, _ url.Values) (bool, error) { return true, b.Cancel(ctx) }))
	route("GET /restore", serveJSON(func() restore.Progress { return b.Progress() }))
}

// BackupNow takes a backup, and returns when the complete point is stored.
func (c *Client) BackupNow(ctx context.Context, addr string, full bool) (*backup.NowResult, error) {
	return askLong[backup.NowResult](ctx, c, addr, "/backup/now", url.Values{"full": {strconv.FormatBool(full)}})
}

// ListBackup describes a node's backup store and, if topic is set, that topic's restore points.
func (c *Client) ListBackup(ctx context.Context, addr, topic, cluster string) (*archive.Report, error) {
	return askLong[archive.Report](ctx, c, addr, "/backup/list", url.Values{"topic": {topic}, "cluster": {cluster}})
}

// PlanRestore returns what a node would do for a restore request.
func (c *Client) PlanRestore(ctx context.Context, addr string, o restore.Request) (*restore.Plan, error) {
	text, err := json.Marshal(o)
	if err != nil {
		return nil, fmt.Errorf("encode the request: %w", err)
	}
	return askLong[restore.Plan](ctx, c, addr, "/restore/plan", url.Values{"order": {string(text)}})
}

// StartRestore has a node execute its plan.
func (c *Client) StartRestore(ctx context.Context, addr, plan string) error {
	_, err := askLong[bool](ctx, c, addr, "/restore/start", url.Values{"plan": {plan}})
	return err
}

// CancelRestore aborts a node's restore, and removes its unfinished topics.
func (c *Client) CancelRestore(ctx context.Context, addr string) error {
	_, err := askLong[bool](ctx, c, addr, "/restore/cancel", nil)
	return err
}

// RestoreProgress says how far a node's last restore is.
func (c *Client) RestoreProgress(ctx context.Context, addr string) (restore.Progress, error) {
	return get[restore.Progress](ctx, c, addr, "how far its restore is", "/restore", nil)
}

package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"lockstep/internal/admin/inventory"
	"lockstep/internal/sys/watch"
)

const (
	topicsPath = "/topics"
	groupsPath = "/groups"

	// inventoryWriters bounds the responses that are in memory at once. One can have megabytes.
	inventoryWriters = 4
)

// Inventory lists the cluster's topics and groups. inventory.Inventory documents the method.
type Inventory interface {
	Snapshot(ctx context.Context) (*inventory.Snapshot, error)
}

// selection picks a response from a snapshot.
type selection func(*inventory.Snapshot, url.Values) (any, error)

func selectTopics(snapshot *inventory.Snapshot, q url.Values) (any, error) {
	if q.Has("topic") {
		return snapshot.Topic(q.Get("topic"))
	}
	return snapshot.Topics(), nil
}

func selectGroups(snapshot *inventory.Snapshot, q url.Values) (any, error) {
	if q.Has("group") { // a group's name can be empty
		return snapshot.Group(q.Get("group"))
	}
	return snapshot.Groups(), nil
}

func (s *Server) serveInventory(pick selection) http.HandlerFunc {
	respond := limitConcurrency(inventoryWriters, func(w http.ResponseWriter, r *http.Request) {
		result, err := s.readInventory(r.Context(), pick, r.URL.Query())
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(askTimeout)) // fails only in tests
		switch {
		case errors.Is(err, inventory.ErrNotFound):
			writeError(w, http.StatusNotFound, err)
		case err != nil:
			writeError(w, http.StatusServiceUnavailable, err)
		default:
			writeJSON(w, http.StatusOK, result)
		}
	})

	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if _, err := url.ParseQuery(r.URL.RawQuery); err != nil {
			writeError(w, http.StatusBadRequest, fmt.Errorf("the name must be URL-encoded: %w", err))
			return
		}
		respond(w, r)
	}
}

// readInventory says that a name does not exist only by a snapshot that is younger than the request.
func (s *Server) readInventory(ctx context.Context, pick selection, q url.Values) (any, error) {
	asked := time.Now()
	for range watch.Polls(ctx, inventory.MaxAge) {
		snapshot, err := s.cluster.Inventory.Snapshot(ctx)
		if err != nil {
			return nil, err
		}

		result, err := pick(snapshot, q)
		if !errors.Is(err, inventory.ErrNotFound) || !snapshot.TakenBefore(asked) {
			return result, err
		}
	}
	return nil, context.Cause(ctx)
}

// Topics lists the cluster's topics.
func (c *Client) Topics(ctx context.Context, addr string) (inventory.TopicList, error) {
	return askInventory[inventory.TopicList](ctx, c, addr, topicsPath, nil)
}

// Topic describes one topic.
func (c *Client) Topic(ctx context.Context, addr, name string) (inventory.TopicDetail, error) {
	return askInventory[inventory.TopicDetail](ctx, c, addr, topicsPath, url.Values{"topic": {name}})
}

// Groups lists the cluster's consumer, share and streams groups.
func (c *Client) Groups(ctx context.Context, addr string) (inventory.GroupList, error) {
	return askInventory[inventory.GroupList](ctx, c, addr, groupsPath, nil)
}

// Group describes one group.
func (c *Client) Group(ctx context.Context, addr, name string) (inventory.GroupDetail, error) {
	return askInventory[inventory.GroupDetail](ctx, c, addr, groupsPath, url.Values{"group": {name}})
}

func askInventory[T any](ctx context.Context, c *Client, addr, path string, q url.Values) (result T, err error) {
	_, err = c.askFor(ctx, &result, addr, "for "+path, path, q)
	return result, err
}

package admin

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strconv"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/logrescue"
	"lockstep/internal/replica/saved"
)

// Saved are the records that this node has saved. The port never returns their content.
type Saved interface {
	List() []saved.Entry
	Produce(ctx context.Context, topic, to string, overwrite bool) (saved.Result, error)
	Discard(topic string) (int64, error)
	SaveLosses(ctx context.Context, losses []announce.LastReplica) (logrescue.Report, error)
}

func (s *Server) handleSaved(mux *http.ServeMux) {
	mux.HandleFunc("GET /saved", s.needsBroker(serveJSON(func() []saved.Entry { return s.cfg.Saved.List() })))
	mux.HandleFunc("POST /saved/losses", s.needsBroker(handleLong(s.saveLosses)))
	mux.HandleFunc("POST /saved/produce", s.needsBroker(handleLong(s.produceSaved)))
	mux.HandleFunc("POST /saved/discard", s.needsBroker(handleLong(s.discardSaved)))
}

// produceSaved writes saved records to a topic. A topic that is or was compacted needs overwrite=true.
func (s *Server) produceSaved(ctx context.Context, q url.Values) (saved.Result, error) {
	return s.cfg.Saved.Produce(ctx, q.Get("topic"), cmp.Or(q.Get("to"), q.Get("topic")), q.Get("overwrite") == "true")
}

func (s *Server) discardSaved(_ context.Context, q url.Values) (saved.Result, error) {
	n, err := s.cfg.Saved.Discard(q.Get("topic"))
	return saved.Result{Records: n}, err
}

// Saved lists the records that the node at addr has saved.
func (c *Client) Saved(ctx context.Context, addr string) ([]saved.Entry, error) {
	return get[[]saved.Entry](ctx, c, addr, "for its saved records", "/saved", nil)
}

// ProduceSaved has a node append its saved records of a topic to the topic named to. A compacted one needs overwrite.
func (c *Client) ProduceSaved(ctx context.Context, addr, topic, to string, overwrite bool) (*saved.Result, error) {
	q := url.Values{"topic": {topic}, "to": {to}, "overwrite": {strconv.FormatBool(overwrite)}}
	return askLong[saved.Result](ctx, c, addr, "/saved/produce", q)
}

// DiscardSaved has a node delete its saved records of a topic.
func (c *Client) DiscardSaved(ctx context.Context, addr, topic string) (*saved.Result, error) {
	return askLong[saved.Result](ctx, c, addr, "/saved/discard", url.Values{"topic": {topic}})
}

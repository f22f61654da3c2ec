package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"lockstep/internal/adopt"
	"lockstep/internal/replica/offsetgap"
)

// foreign lists the topics that exist on brokers but not in the catalog.
func (s *Server) foreign(w http.ResponseWriter, r *http.Request) {
	report, err := s.cluster.Foreign(r.Context())
	if err != nil {
		writeError(w, http.StatusServiceUnavailable, err)
		return
	}
	writeJSON(w, http.StatusOK, report)
}

// adopt starts replicating such a topic. It reads the whole topic, so the response is streamed with keep-alives.
func (s *Server) adopt(w http.ResponseWriter, r *http.Request) {
	o, err := adoptRequest(r.URL.Query())
	if err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}
	handleLong(func(ctx context.Context, _ url.Values) (*adopt.AdoptResult, error) { return s.cluster.Adopt(ctx, o) })(w, r)
}

func adoptRequest(q url.Values) (adopt.AdoptRequest, error) {
	o := adopt.AdoptRequest{Topic: q.Get("topic"), AbortOpen: q.Get("abort_open") == "true"}
	if o.Topic == "" {
		return o, errors.New("adopt needs ?topic=")
	}
	if v := q.Get("from"); v != "" {
		id, err := nodeID(v)
		if err != nil {
			return o, fmt.Errorf("from: %w", err)
		}
		o.From = id
	}
	if q.Has("skip_offsets") {
		offsets, err := strconv.ParseInt(q.Get("skip_offsets"), 10, 64)
		if err != nil || offsets < 0 || offsets > offsetgap.Max {
			return o, fmt.Errorf("skip_offsets must be between 0 and %d", offsetgap.Max)
		}
		o.SkipOffsets = &offsets
	}
	for _, v := range q["discard"] {
		id, err := nodeID(v)
		if err != nil {
			return o, fmt.Errorf("discard: %w", err)
		}
		o.Discard = append(o.Discard, id)
	}
	return o, nil
}

func nodeID(v string) (int32, error) {
	id, err := strconv.ParseInt(v, 10, 32)
	if err != nil || id < 1 {
		return 0, fmt.Errorf("%q is not a node id", v)
	}
	return int32(id), nil
}

// Foreign returns the topics that exist on brokers but not in the catalog.
func (c *Client) Foreign(ctx context.Context, addr string) (*adopt.ForeignReport, error) {
	out := new(adopt.ForeignReport)
	if err := c.decode(ctx, out, http.MethodGet, addr, "/foreign", nil); err != nil {
		return nil, fmt.Errorf("ask %s what the brokers hold: %w", addr, err)
	}
	return out, nil
}

// Adopt adopts a topic and returns when the catalog has it.
func (c *Client) Adopt(ctx context.Context, addr string, o adopt.AdoptRequest) (*adopt.AdoptResult, error) {
	q := url.Values{"topic": {o.Topic}}
	if o.From != 0 {
		q.Set("from", strconv.Itoa(int(o.From)))
	}
	if o.AbortOpen {
		q.Set("abort_open", "true")
	}
	if o.SkipOffsets != nil {
		q.Set("skip_offsets", strconv.FormatInt(*o.SkipOffsets, 10))
	}
	for _, id := range o.Discard {
		q.Add("discard", strconv.Itoa(int(id)))
	}
	result, err := askLong[adopt.AdoptResult](ctx, c, addr, "/adopt", q)
	if errors.Is(err, errCutShort) {
		err = fmt.Errorf("adopt topic %s: %w; `lockstep adopt` lists what is left", o.Topic, err)
	}
	return result, err
}

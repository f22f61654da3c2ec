package admin

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"lockstep/internal/adopt"
)

// adoptBeat is the interval of lines that say that the node still works.
const adoptBeat = 2 * time.Second

// adoptLine is one line of an answer to /adopt. It is empty until the result or the error
// is known.
type adoptLine struct {
	Result *adopt.AdoptResult `json:"result,omitempty"`
	Error  string             `json:"error,omitempty"`
}

// foreign lists the topics that brokers hold and the catalog does not have.
func (s *Server) foreign(w http.ResponseWriter, r *http.Request) {
	report, err := s.cluster.Foreign(r.Context())
	if err != nil {
		writeError(w, http.StatusServiceUnavailable, err)
		return
	}
	writeJSON(w, http.StatusOK, report)
}

// adopt adopts a topic that brokers hold. Reading it takes long, so the answer has an
// empty line from time to time, and the last line is the outcome.
func (s *Server) adopt(w http.ResponseWriter, r *http.Request) {
	o, err := adoptOrder(r.URL.Query())
	if err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}
	w.Header().Set("Content-Type", "application/x-ndjson")
	w.WriteHeader(http.StatusOK)
	lines := json.NewEncoder(w)
	say := func(l adoptLine) {
		_ = lines.Encode(l) // if the client is gone, the request's context ends
		_ = http.NewResponseController(w).Flush()
	}
	done := make(chan adoptLine, 1)
	go func() {
		result, err := s.cluster.Adopt(r.Context(), o)
		if err != nil {
			done <- adoptLine{Error: err.Error()}
			return
		}
		done <- adoptLine{Result: result}
	}()
	beat := time.Tick(adoptBeat)
	for {
		say(adoptLine{})
		select {
		case <-beat:
		case l := <-done:
			say(l)
			return
		}
	}
}

func adoptOrder(q url.Values) (adopt.AdoptOrder, error) {
	o := adopt.AdoptOrder{Topic: q.Get("topic"), AbortOpen: q.Get("abort_open") == "true"}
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

// Foreign returns the topics that brokers hold and the catalog does not have.
func (c *Client) Foreign(ctx context.Context, addr string) (*adopt.ForeignReport, error) {
	out := new(adopt.ForeignReport)
	if err := c.decode(ctx, out, http.MethodGet, addr, "/foreign", nil); err != nil {
		return nil, fmt.Errorf("ask %s what the brokers hold: %w", addr, err)
	}
	return out, nil
}

// Adopt adopts a topic and returns when the catalog has it.
func (c *Client) Adopt(ctx context.Context, addr string, o adopt.AdoptOrder) (*adopt.AdoptResult, error) {
	q := url.Values{"topic": {o.Topic}}
	if o.From != 0 {
		q.Set("from", strconv.Itoa(int(o.From)))
	}
	if o.AbortOpen {
		q.Set("abort_open", "true")
	}
	for _, id := range o.Discard {
		q.Add("discard", strconv.Itoa(int(id)))
	}
	resp, err := c.do(ctx, http.MethodPost, addr, "/adopt", q)
	if err != nil {
		return nil, fmt.Errorf("have %s adopt topic %s: %w", addr, o.Topic, err)
	}
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var l adoptLine
		if err := json.Unmarshal(lines.Bytes(), &l); err != nil {
			return nil, fmt.Errorf("have %s adopt topic %s: %w", addr, o.Topic, err)
		}
		switch {
		case l.Error != "":
			return nil, errors.New(strings.TrimSpace(l.Error))
		case l.Result != nil:
			return l.Result, nil
		}
	}
	err = cmp.Or(lines.Err(), io.ErrUnexpectedEOF)
	return nil, fmt.Errorf("have %s adopt topic %s: the outcome is not known, `lockstep adopt` lists what is left: %w", addr, o.Topic, err)
}

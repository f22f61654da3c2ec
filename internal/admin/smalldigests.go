package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"sync"

	"golang.org/x/sync/errgroup"

	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// A request to /digest costs several requests to the broker, which is far more than a nearly empty log takes to compare. /digests
// returns the same lines for many small logs at once, and their reads share the broker's requests.

const (
	// MaxDigestQueries is the most logs that one request to /digests may name.
	MaxDigestQueries = 256

	// smallLogsAtOnce bounds the reads that wait for the broker's connection, which the applier uses too.
	smallLogsAtOnce = 64
	// digestsAtOnce bounds the requests to /digests, because each keeps its logs in memory.
	digestsAtOnce = 4

	// A log is small if one read of smallLogBytes returns all of it. That is not tried for more than smallLogOffsets.
	smallLogBytes   = 32 << 10
	smallLogOffsets = 512
)

// DigestQuery names the batches of a log below an offset; see DigestBelow. With To 0, it asks only where the log starts and ends.
type DigestQuery struct {
	Topic     string
	Partition int32
	To        int64
	Records   bool
}

// digestQueryFormat is the text of a DigestQuery. A topic's name has no space.
const digestQueryFormat = "%s %d %d %t"

func parseDigestQuery(text string) (q DigestQuery, _ error) {
	if _, err := fmt.Sscanf(text, digestQueryFormat, &q.Topic, &q.Partition, &q.To, &q.Records); err != nil {
		return q, fmt.Errorf("?log= must be a topic, a partition, an offset, and true or false, with spaces between them: %w", err)
	}
	return q, nil
}

func (q DigestQuery) text() string {
	return fmt.Sprintf(digestQueryFormat, q.Topic, q.Partition, q.To, q.Records)
}

// wholeDigest has all lines of a response to /digest.
type wholeDigest struct {
	Head    LogDigest     `json:"head"`
	Batches []BatchDigest `json:"batches,omitempty"`
}

// digests responds with a wholeDigest for each ?log=. It is null if the log is not small or cannot be read. /digest then streams
// the log, or says what is wrong with it.
func (s *Server) digests(w http.ResponseWriter, r *http.Request) {
	texts := r.URL.Query()["log"]
	if len(texts) > MaxDigestQueries {
		writeError(w, http.StatusBadRequest, fmt.Errorf("one request may name %d logs", MaxDigestQueries))
		return
	}
	logs := make([]*smallLog, len(texts))
	for i, text := range texts {
		q, err := parseDigestQuery(text)
		if err != nil {
			writeError(w, http.StatusBadRequest, err)
			return
		}
		logs[i] = &smallLog{digestedLog: s.digestedLog(q.Topic, q.Partition), query: q}
	}
	key, err := s.hashKey()
	if err != nil {
		writeError(w, http.StatusServiceUnavailable, err)
		return
	}

	var reads errgroup.Group
	var unshared sync.Mutex
	reads.SetLimit(smallLogsAtOnce)
	for _, l := range logs {
		reads.Go(func() error {
			var err error
			l.head, err = l.ends(r.Context(), s.cfg.Replicas.Transactions)
			l.readable = err == nil && l.read(r.Context(), &unshared)
			return nil
		})
	}
	_ = reads.Wait() // no read returns an error

	out := make([]*wholeDigest, len(logs))
	for i, l := range logs { // one at a time, because a batch may decompress to much more
		out[i] = l.digest(key)
	}
	writeJSON(w, http.StatusOK, out)
}

// smallLog is a log that is read with one request.
type smallLog struct {
	*digestedLog
	query DigestQuery

	readable bool // the fields below are set
	head     LogDigest
	stored   []byte // its batches, or the first of them
	statuses broker.TxnStatuses
}

func (l *smallLog) end() int64 { return min(l.head.End, l.query.To) }

// read reports false if the log is too large, or after an error. Reads of transactions share no request, so they take turns.
func (l *smallLog) read(ctx context.Context, unshared *sync.Mutex) bool {
	var stored []byte
	var err error
	switch {
	case l.end() <= l.head.Start:
		return true
	case l.end()-l.head.Start > smallLogOffsets:
		return false
	case l.head.Transactions:
		unshared.Lock()
		defer unshared.Unlock()
		stored, _, l.statuses, err = l.broker.RangeWithTxnStatus(ctx, l.topic, l.tp.Partition, l.head.Start, l.end(), smallLogBytes)
	default:
		stored, _, err = l.broker.Range(ctx, l.topic, l.tp.Partition, l.head.Start, l.end(), smallLogBytes)
	}
	if err != nil || len(stored) > smallLogBytes {
		return false
	}
	l.stored = stored
	return true
}

// digest returns nil unless the batches reach the end that was asked for.
func (l *smallLog) digest(key hashKey) *wholeDigest {
	if !l.readable {
		return nil
	}
	whole := &wholeDigest{Head: l.head}
	describe := l.describer(l.head, key.of(l.tp), l.query.Records, func(d BatchDigest) error {
		whole.Batches = append(whole.Batches, d)
		return nil
	})

	next := l.head.Start
	for b, err := range kafkawire.Batches(l.stored) {
		if err != nil {
			return nil
		}
		status := broker.Committed
		if l.head.Transactions {
			status = l.statuses.Of(b)
		}
		next = partlog.LastOffset(b) + 1
		if describe(b, status) != nil {
			return nil
		}
	}
	if next < l.end() {
		return nil
	}
	return whole
}

// SmallDigests returns for each of at most MaxDigestQueries what DigestBelow would return. The result is nil for a log that is not
// small, or that cannot be read.
func (c *Client) SmallDigests(ctx context.Context, addr string, queries []DigestQuery) ([]*Digest, error) {
	params := make(url.Values)
	for _, q := range queries {
		params.Add("log", q.text())
	}
	wholes, err := get[[]*wholeDigest](ctx, c, addr, "for its small logs", "/digests", params)
	if err != nil {
		return nil, err
	}
	if len(wholes) != len(queries) {
		return nil, fmt.Errorf("ask %s for %d logs: the response has %d", addr, len(queries), len(wholes))
	}

	digests := make([]*Digest, len(wholes))
	for i, whole := range wholes {
		if whole != nil {
			digests[i] = &Digest{LogDigest: whole.Head, unread: whole.Batches}
		}
	}
	return digests, nil
}

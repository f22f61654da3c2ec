package kafkawire

import (
	"encoding/binary"
	"fmt"
)

// FetchRequest has the fields of a Fetch request before it was patched, without its
// partitions.
type FetchRequest struct {
	MaxWaitMs, MinBytes, MaxBytes int32
	// ReadCommitted says that the client reads up to the stable offset.
	ReadCommitted bool
	// SessionID and SessionEpoch are the client's (KIP-227); 0 and −1 if the version has
	// none.
	SessionID, SessionEpoch int32
	Rack                    []byte // aliases the body; nil before version 11
	// Tagged is set if there are tagged fields. They are sent to the broker unchanged; in
	// these versions none matters to it.
	Tagged bool
}

// ReadCommitted is the isolation level of clients that read up to the stable offset.
const ReadCommitted = 1

// FetchPartition is one partition of a Fetch request. Topic aliases the body.
type FetchPartition struct {
	Topic       []byte
	Partition   int32
	FetchOffset int64
	MaxBytes    int32
}

// The smallest encodings in bytes, over all served versions, by which array lengths are
// checked.
const (
	minFetchTopic           = 3  // compact name, array, tags
	minFetchPartition       = 16 // index, offset, max bytes
	minForgottenTopic       = 3
	minFetchRespTopic       = 3
	minFetchRespPart        = 30 // fixed part, two empty lengths at least
	minAbortedTxn           = 16
	fetchMin                = 4
	fetchMax                = 18
	sessionlessEpoch  int32 = -1
)

// PatchFetchRequest changes the body of a Fetch request (versions 4 to 12) in place, so that the local broker can serve
// it. The length stays. It removes the session (id 0, epoch −1), the leader epoch and the last fetched epoch (−1),
// because the brokers' epochs are unrelated. It calls visit for each partition in order.
//
// It returns ErrUnsupportedVersion, ErrMalformed, or ErrFollowerFetch if the request claims
// to come from a replica. After an error the body may be partly changed and must not be
// sent.
func PatchFetchRequest(version int16, body []byte, visit func(FetchPartition)) (FetchRequest, error) {
	if version < fetchMin || version > LastFetchByName {
		return FetchRequest{}, fmt.Errorf("patch fetch request: %w: %d", ErrUnsupportedVersion, version)
	}
	w := newFetchWalk(version, body)
	req, err := w.request(visit)
	if err != nil {
		return req, fmt.Errorf("patch fetch request: %w", err)
	}
	return req, nil
}

// Offsets of fields in the body of a Fetch request, in versions 4 to 12. The replica id comes first, and min_bytes lies between them.
const (
	reqMaxWait  = 4
	reqMaxBytes = 12
)

// SetFetchMaxWait replaces max_wait_ms, in place, in the body of a Fetch request that PatchFetchRequest has accepted. A body that
// is too short for the field stays unchanged.
func SetFetchMaxWait(body []byte, ms int32) { setInt32(body, reqMaxWait, ms) }

// SetFetchMaxBytes is SetFetchMaxWait for the request's max_bytes. The limits of its partitions stay.
func SetFetchMaxBytes(body []byte, limit int32) { setInt32(body, reqMaxBytes, limit) }

func setInt32(body []byte, at int, v int32) {
	if len(body) >= at+4 {
		binary.BigEndian.PutUint32(body[at:], uint32(v))
	}
}

// fetchWalk reads a Fetch request or response.
type fetchWalk struct {
	reader
	version  int16
	flexible bool
	tagged   bool // there was a tagged field
}

func newFetchWalk(version int16, body []byte) fetchWalk {
	return fetchWalk{buf: body, version: version, flexible: version >= 12}
}

// topic reads a topic's name, or its id in the versions that have one.
func (w *fetchWalk) topic() []byte {
	if w.version > LastFetchByName {
		return w.span(TopicIDLen)
	}
	return w.string(w.flexible)
}

func (w *fetchWalk) skipTags() {
	if w.tags(w.flexible) > 0 {
		w.tagged = true
	}
}

// replaceInt32 returns a field's value and replaces it by v.
func (w *fetchWalk) replaceInt32(v int32) int32 {
	b := w.span(4)
	if b == nil {
		return 0
	}
	old := int32(binary.BigEndian.Uint32(b))
	binary.BigEndian.PutUint32(b, uint32(v))
	return old
}

func (w *fetchWalk) request(visit func(FetchPartition)) (FetchRequest, error) {
	req := FetchRequest{SessionEpoch: sessionlessEpoch}
	if replica := w.int32(); replica != -1 && w.err == nil {
		return req, fmt.Errorf("%w: %d", ErrFollowerFetch, replica)
	}
	req.MaxWaitMs = w.int32()
	req.MinBytes = w.int32()
	req.MaxBytes = w.int32()
	isolation := w.span(1)
	req.ReadCommitted = len(isolation) == 1 && isolation[0] == ReadCommitted
	if w.version >= 7 {
		req.SessionID = w.replaceInt32(0)
		req.SessionEpoch = w.replaceInt32(sessionlessEpoch)
	}
	for range w.array(w.flexible, minFetchTopic) {
		topic := w.string(w.flexible)
		for range w.array(w.flexible, minFetchPartition) {
			p := w.requestPartition(topic)
			if w.err != nil {
				return req, w.err
			}
			visit(p)
		}
		w.skipTags()
	}
	if w.version >= 7 {
		w.skipForgotten()
	}
	if w.version >= 11 {
		req.Rack = w.string(w.flexible)
	}
	w.skipTags()
	req.Tagged = w.tagged
	return req, w.err // like Kafka, ignore bytes after the known fields
}

func (w *fetchWalk) requestPartition(topic []byte) FetchPartition {
	p := FetchPartition{Topic: topic, Partition: w.int32()}
	if w.version >= 9 {
		w.replaceInt32(-1) // current leader epoch
	}
	p.FetchOffset = w.int64()
	if w.version >= 12 {
		w.replaceInt32(-1) // last fetched epoch
	}
	if w.version >= 5 {
		w.int64() // log start offset, from followers only
	}
	p.MaxBytes = w.int32()
	w.skipTags()
	return p
}

// skipForgotten skips the partitions that the client removes from the session. They stay in
// the request: without a session the broker ignores them.
func (w *fetchWalk) skipForgotten() {
	for range w.array(w.flexible, minForgottenTopic) {
		w.string(w.flexible)
		w.span(4 * w.array(w.flexible, 4))
		w.skipTags()
		if w.err != nil {
			return
		}
	}
}

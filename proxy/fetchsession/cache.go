// Package fetchsession keeps the fetch sessions (KIP-227) of a node's clients. In a session a consumer names only the
// partitions whose offsets have changed, and gets only those with changes.
//
// A session only shortens messages. Begin expands an incremental request to a full one, the node serves that like any
// other, and the Exchange shortens the response. So leadership and permissions are checked for every request, and the
// broker needs no sessions.
//
// Unlike Kafka's, a session belongs to its connection, which has one at most. Nobody else can use or
// close it, and its memory is free when the client is gone.
package fetchsession

import (
	"container/list"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// The epochs of requests that name all of their partitions.
const (
	openingEpoch = 0  // asks for a new session
	noEpoch      = -1 // asks for none
)

const (
	// staleAfter is how long a session is safe from eviction after its last response, as in Kafka.
	staleAfter = 2 * time.Minute
	// largestShare: one session may take at most this fraction (1/n) of the memory.
	largestShare = 8
)

// Incremental reports whether a request with this epoch continues a session.
func Incremental(epoch int32) bool { return epoch != openingEpoch && epoch != noEpoch }

// Cache has the sessions of all connections. It has no goroutine and no timer.
type Cache struct {
	capacity int64
	now      func() time.Time

	mu    sync.Mutex
	usage Usage
	idle  list.List // of *session without an Exchange, by the time of the last response
}

// Usage is a Cache's statistics.
type Usage struct {
	Sessions int
	Bytes    int64
	Denied   int64 // requests that could not open or enlarge a session
}

// Client is one connection. The zero value has no session.
type Client struct {
	session *session // guarded by Cache.mu
}

// NewCache returns a cache of capacity bytes.
func NewCache(capacity int64) *Cache { return &Cache{capacity: capacity, now: time.Now} }

// Usage returns the current statistics.
func (c *Cache) Usage() Usage {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.usage
}

// Begin expands req in place to a full Fetch. A non-zero error code is the whole response. Otherwise the caller passes the
// response through the Exchange, which is nil without a session.
//
// A client's calls of Begin and Close come one after the other. An incremental request must wait until the client's
// earlier ones have their responses.
func (c *Cache) Begin(cl *Client, req *kmsg.FetchRequest) (*Exchange, int16) {
	switch req.SessionEpoch {
	case noEpoch:
		c.mu.Lock()
		defer c.mu.Unlock()
		if s := cl.session; s != nil && s.id == req.SessionID {
			c.removeLocked(s)
		}
		return nil, 0
	case openingEpoch:
		return c.open(cl, req), 0
	}
	return c.resume(cl, req)
}

// Close ends a client's session, if it has one.
func (c *Cache) Close(cl *Client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cl.session != nil {
		c.removeLocked(cl.session)
	}
}

// open replaces a client's session. It returns nil if there is no room.
func (c *Cache) open(cl *Client, req *kmsg.FetchRequest) *Exchange {
	c.Close(cl)
	// The id is random, so that a session id from an earlier connection does not match it.
	s := &session{client: cl, id: 1 + rand.Int32N(math.MaxInt32), byID: hasIDs(req), epoch: nextEpoch(openingEpoch)}
	fits := s.update(req.Topics, c.capacity/largestShare)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !fits || !c.countLocked(s) {
		c.usage.Denied++
		return nil
	}
	cl.session = s
	c.usage.Sessions++
	return &Exchange{cache: c, session: s, full: true}
}

func (c *Cache) resume(cl *Client, req *kmsg.FetchRequest) (*Exchange, int16) {
	s, code := c.take(cl, req)
	if code != 0 {
		return nil, code
	}
	s.rotate()
	// Forgotten partitions make room for added ones. A partition in both lists is forgotten, as in Kafka.
	limit := c.capacity / largestShare
	fits := s.update(req.Topics, 2*limit)
	s.forget(req.ForgottenTopics)
	if goesOn, code := c.recount(s, fits && s.bytes() <= limit); !goesOn {
		return nil, code
	}
	req.Topics = s.topics()
	req.ForgottenTopics = nil
	return &Exchange{cache: c, session: s}, 0
}

// take returns the session that a request names, which is not evicted until the response is sent.
func (c *Cache) take(cl *Client, req *kmsg.FetchRequest) (*session, int16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := cl.session
	switch {
	case s == nil || s.id != req.SessionID:
		return nil, kerr.FetchSessionIDNotFound.Code
	case s.epoch != req.SessionEpoch:
		return nil, kerr.InvalidFetchSessionEpoch.Code
	case s.byID != hasIDs(req):
		return nil, kerr.FetchSessionTopicIDError.Code
	}
	s.epoch = nextEpoch(req.SessionEpoch)
	c.unlistLocked(s)
	return s, 0
}

// recount updates a session's memory charge, and closes the session if it is empty or too large. After the error the client sends
// a full Fetch, and is served without a session.
func (c *Cache) recount(s *session, fits bool) (goesOn bool, code int16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !fits || !c.countLocked(s):
		c.usage.Denied++
		code = kerr.FetchSessionIDNotFound.Code
	case len(s.order) > 0:
		return true, 0
	}
	c.removeLocked(s)
	return false, code
}

// markIdle makes a session idle, unless it was closed in the meantime.
func (c *Cache) markIdle(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.client.session == s && s.listed == nil {
		s.lastResponse = c.now()
		s.listed = c.idle.PushBack(s)
	}
}

// countLocked charges a session's current size to the cache, evicting stale sessions if needed. It reports whether it fits.
func (c *Cache) countLocked(s *session) bool {
	more := s.bytes() - s.counted
	for c.usage.Bytes+more > c.capacity {
		oldest := c.idle.Front()
		if oldest == nil || c.now().Sub(oldest.Value.(*session).lastResponse) <= staleAfter {
			return false
		}
		c.removeLocked(oldest.Value.(*session))
	}
	c.usage.Bytes += more
	s.counted += more
	return true
}

func (c *Cache) removeLocked(s *session) {
	c.unlistLocked(s)
	c.usage.Bytes -= s.counted
	c.usage.Sessions--
	s.client.session = nil
}

func (c *Cache) unlistLocked(s *session) {
	if s.listed != nil {
		c.idle.Remove(s.listed)
		s.listed = nil
	}
}

func hasIDs(req *kmsg.FetchRequest) bool { return req.Version > kafkawire.LastFetchByName }

// nextEpoch wraps around to 1: the epochs below have other meanings.
func nextEpoch(epoch int32) int32 {
	if epoch == math.MaxInt32 {
		return 1
	}
	return epoch + 1
}

// Package shareapi serves the requests by which members of share groups get and acknowledge records. Those to
// the coordinator are in package groupapi.
//
// A share session belongs to a connection and a member. The broker does not see these reads, so the node checks READ
// for every request. Deviations from Kafka: a session is not found on another connection, and no response names another
// leader.
package shareapi

import (
	"context"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/memory"
	"lockstep/proxy/rights"
)

// Special values of a session's epoch.
const (
	epochOpens  = 0
	epochCloses = -1
)

const (
	maxMemberID = 36 // as in Kafka
	// maxWait bounds max_wait_ms, which a client may set to 24 days.
	maxWait = time.Minute
)

// API has the share sessions of one node.
type API struct {
	responses *memory.Responses

	tooMany, tooLarge watch.Recent // sessions that were refused

	mu    sync.Mutex // guards what follows, and the sessions of each connection
	conns map[*client.Conn]*connection
	room  int64 // bytes for more sessions and their partitions
}

// New returns the API of a node. Records on their way to clients count against responses; room is the sessions' memory limit.
func New(responses *memory.Responses, room int64) *API {
	return &API{responses: responses, room: room, conns: make(map[*client.Conn]*connection)}
}

type member struct{ group, id string }

// connection serves one request at a time, as in Kafka. Its reader owns hurry and responded.
type connection struct {
	sessions  map[member]*session // nil once it has ended
	claim     memory.Claim
	hurry     chan struct{}
	responded chan struct{}
}

// connectionOf returns the connection's state, after it has ended the previous request's long poll and awaited its response.
func (a *API) connectionOf(r *client.Request) *connection {
	a.mu.Lock()
	conn := r.Conn
	c := a.conns[conn]
	if c == nil {
		c = &connection{sessions: make(map[member]*session)}
		a.conns[conn] = c
		context.AfterFunc(conn.Context, func() { a.end(conn) })
	}
	a.mu.Unlock()
	if c.hurry != nil {
		close(c.hurry)
		<-c.responded
		c.hurry = nil
	}
	return c
}

// end releases the locks of a connection that has ended.
func (a *API) end(conn *client.Conn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	c := a.conns[conn]
	for m, s := range c.sessions {
		a.remove(c, m)
		s.Close()
	}
	c.sessions = nil
	delete(a.conns, conn)
}

// later responds on another goroutine, so that the reader can notice a disconnect and no more records are acquired.
func (c *connection) later(r *client.Request, respond func(hurry <-chan struct{})) {
	hurry := make(chan struct{})
	responded := make(chan struct{})
	c.hurry = hurry
	c.responded = responded
	r.Go(r.API, func() {
		defer close(responded)
		respond(hurry)
	})
}

// admit validates and authorizes the sender of a request. The last result closes the connection, because no top-level error code
// makes clients try another node.
func admit(r *client.Request, group, id *string) (member, *proxy.KafkaError, error) {
	if group == nil || len(*group) > math.MaxInt16 {
		return member{}, proxy.Errorf(kerr.InvalidRequest, "Invalid group id in the request."), nil
	}
	if denied, err := r.Denied(r.May().Group(r.Context, rights.Read, *group)); denied != nil || err != nil {
		return member{}, denied, err
	}
	if id == nil || *id == "" || len(*id) > maxMemberID {
		return member{}, proxy.Errorf(kerr.InvalidRequest, "Invalid member id in the request."), nil
	}
	return member{strings.Clone(*group), strings.Clone(*id)}, nil, nil
}

var (
	errSessionLimit = proxy.Errorf(kerr.ShareSessionLimitReached, "this node has group.share.max.share.sessions already")
	errSessionBytes = proxy.Errorf(kerr.ShareSessionLimitReached, "share sessions have used up their part of this node's limits.memory_budget")
)

// LimitsReached names the limits at which a session was refused lately.
func (a *API) LimitsReached() (all []finding.Finding) {
	if a.tooMany.Within(watch.RecentFor) {
		all = append(all, finding.New(finding.LimitReached, "share consumers are refused, because the node has group.share.max.share.sessions").
			WithNext("raise it on the brokers, or stop some consumers"))
	}
	if a.tooLarge.Within(watch.RecentFor) {
		all = append(all, finding.New(finding.LimitReached, "share consumers are refused, because their sessions have used up their part of limits.memory_budget").
			WithNext("raise it, or stop some consumers"))
	}
	return all
}

// The memory of a session, here and in its share-partitions, with one waiting request.
const (
	sessionBytes   = 2 << 10
	partitionBytes = 512
)

// charge updates a session's memory charge for its current partitions. If they do not fit, it closes the session.
func (a *API) charge(c *connection, m member, s *session) *proxy.KafkaError {
	a.mu.Lock()
	defer a.mu.Unlock()
	bytes := int64(sessionBytes + len(m.group) + partitionBytes*len(s.parts))
	switch {
	case c.sessions[m] != s: // this is its last request
	case bytes-s.bytes > a.room:
		a.remove(c, m)
		s.Close()
		a.tooLarge.Note()
		return errSessionBytes
	default:
		a.room += s.bytes - bytes
		s.bytes = bytes
	}
	return nil
}

// remove gives a session's memory back. a.mu is held.
func (a *API) remove(c *connection, m member) {
	a.room += c.sessions[m].bytes
	delete(c.sessions, m)
}

// sessionOf opens, continues or removes a session, as the epoch says. A member that opens again keeps its locks.
// The caller closes a session that was removed.
func (a *API) sessionOf(r *client.Request, c *connection, m member, epoch int32) (*session, *proxy.KafkaError) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := c.sessions[m]
	switch {
	case s == nil && (epoch != epochOpens || c.sessions == nil):
		return nil, proxy.ReadError(kerr.ShareSessionNotFound.Code, nil)
	case s == nil:
		locks := r.Cluster.OpenShareSession(m.group, m.id)
		if locks == nil {
			a.tooMany.Note()
			return nil, errSessionLimit
		}
		s = &session{ShareSession: locks}
		c.sessions[m] = s
	case epoch == epochOpens:
		s.forget(func(*part) bool { return true })
	case epoch == epochCloses:
		a.remove(c, m)
	case epoch != s.epoch:
		return nil, proxy.ReadError(kerr.InvalidShareSessionEpoch.Code, nil)
	}
	s.epoch = max(epoch+1, 1) // wraps to 1 on overflow
	return s, nil
}

package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// confirmations records when the newest AppendEntries that each follower accepted was sent. hashicorp/raft knows only when the
// response arrived, and by then the follower may have voted for another leader.
type confirmations struct {
	mu     sync.Mutex
	newest map[int32]confirmation
}

type confirmation struct {
	term  uint64
	asked time.Time // before the request was sent
	until time.Time // the end of the read lease: the follower votes for nobody else until then
}

// note must be called before Raft gets the response. lease is per connection, because a restart may change a node's setting.
func (c *confirmations) note(node int32, asked time.Time, lease time.Duration, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	if !resp.Success {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.newest == nil {
		c.newest = make(map[int32]confirmation)
	}
	if !asked.Before(c.newest[node].asked) { // responses on different connections overtake each other
		c.newest[node] = confirmation{req.Term, asked, asked.Add(lease)}
	}
}

// Followed reports whether a node has accepted a request of a term that was sent at since or later.
func (g *GroupTransport) Followed(node int32, term uint64, since time.Time) bool {
	c := &g.confirmed
	c.mu.Lock()
	defer c.mu.Unlock()
	newest := c.newest[node]
	return newest.term == term && !newest.asked.Before(since)
}

// LeasedUntil returns until when a node has promised not to vote against the term's leader. An older build that reports no read
// lease promises nothing.
func (g *GroupTransport) LeasedUntil(node int32, term uint64) time.Time {
	c := &g.confirmed
	c.mu.Lock()
	defer c.mu.Unlock()
	if newest := c.newest[node]; newest.term == term {
		return newest.until
	}
	return time.Time{}
}

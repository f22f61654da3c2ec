package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// confirmations remembers the newest AppendEntries that each follower accepted. hashicorp/raft
// knows only when a response arrived, and by then the follower may have voted for another leader.
type confirmations struct {
	mu     sync.Mutex
	newest map[int32]confirmation
}

type confirmation struct {
	term  uint64
	asked time.Time // before the request was sent
	until time.Time // the follower helps to elect nobody before
}

// note must be called before Raft gets the response. lease is the read lease of the connection, because a node
// may have another after a restart.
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

// LeasedUntil returns until when a node helps to elect no successor of a term's leader. A node that does not
// report its read lease may have any, so it grants none.
func (g *GroupTransport) LeasedUntil(node int32, term uint64) time.Time {
	c := &g.confirmed
	c.mu.Lock()
	defer c.mu.Unlock()
	if newest := c.newest[node]; newest.term == term {
		return newest.until
	}
	return time.Time{}
}

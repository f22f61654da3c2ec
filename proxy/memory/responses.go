package memory

import "sync"

// The bounds of a Fetch's memory claim, in bytes.
const (
	MinFetch = 128 << 10
	MaxFetch = 8 << 20
)

// Responses is the memory for broker responses on their way to clients. The Budget is the hard limit: a response is read only
// when it fits. Slow clients hold memory for long, so each Fetch also gets a claim, a cap on its max_bytes that keeps responses
// from waiting for the Budget.
//
// Only a pending Fetch has a claim, so idle connections cost nothing. Caught-up consumers always have a Fetch pending but receive
// little, so they claim from a separate pool (polling) from consumers with a backlog (behind).
type Responses struct {
	*Budget

	mu      sync.Mutex // guards the parts, and all claims
	polling part
	behind  part
}

// part is a pool for claims. free may go negative, because a claim may always take MinFetch.
type part struct{ free int64 }

// NewResponses returns memory of capacity bytes. Claims share half of it.
func NewResponses(capacity int64) *Responses {
	return &Responses{Budget: NewBudget(capacity), polling: part{capacity / 8}, behind: part{capacity / 8 * 3}}
}

// Claim is one connection's claim. It has one at most, because it holds one large response at a time.
// The zero value claims nothing.
type Claim struct {
	request any // the request that owns the claim
	of      *part
	bytes   int64
	behind  bool // the last response was large
}

// Claim returns the max_bytes for a Fetch, at most want. Each claim takes a quarter of the free memory, so consumers that keep
// fetching converge to equal shares.
func (r *Responses) Claim(c *Claim, request any, want int64) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.end()
	c.request = request
	c.of = &r.polling
	if c.behind {
		c.of = &r.behind
	}
	c.bytes = min(max(want, 0), max(c.of.free/4, MinFetch), MaxFetch)
	c.of.free -= c.bytes
	return c.bytes
}

// Responded records that a response of size bytes was written. It releases the claim, unless a later request owns it by now.
func (r *Responses) Responded(c *Claim, request any, size int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.behind = size >= MinFetch/2
	if c.request == request {
		c.end()
	}
}

// Drop ends the claim of a connection that is closed.
func (r *Responses) Drop(c *Claim) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.end()
}

func (c *Claim) end() {
	if c.of != nil {
		c.of.free += c.bytes
	}
	c.request = nil
	c.of = nil
	c.bytes = 0
}

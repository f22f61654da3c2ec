package memory

import "sync"

// A Fetch may bring between MinFetch and MaxFetch bytes.
const (
	MinFetch = 128 << 10
	MaxFetch = 8 << 20
)

// Responses is the memory for the broker's responses on their way to clients. The Budget is the limit:
// a response is read only when it fits. Claims keep responses so small that they seldom wait for it,
// because clients on slow links hold theirs for long.
//
// Only a pending Fetch has a claim, so idle connections cost nothing. Consumers at the end of their logs always have
// one pending, and get few bytes by it. They share a separate part of the memory.
type Responses struct {
	*Budget

	mu      sync.Mutex // guards the parts, and all claims
	polling part
	behind  part
}

// part is what claims of one kind share. It is overdrawn by those that get MinFetch.
type part struct{ free int64 }

// NewResponses returns memory of capacity bytes. Claims share half of it.
func NewResponses(capacity int64) *Responses {
	return &Responses{Budget: NewBudget(capacity), polling: part{capacity / 8}, behind: part{capacity / 8 * 3}}
}

// Claim is one connection's claim. It has one at most, because it holds one large response at a time.
// The zero value claims nothing.
type Claim struct {
	request any // that it is for
	of      *part
	bytes   int64
	behind  bool // the last response was large
}

// Claim returns the max_bytes that a Fetch gets, at most want. It gets a quarter of what is free, so consumers that
// keep fetching come to equal shares.
func (r *Responses) Claim(c *Claim, request any, want int64) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	c.end()
	if c.request, c.of = request, &r.polling; c.behind {
		c.of = &r.behind
	}
	c.bytes = min(max(want, 0), max(c.of.free/4, MinFetch), MaxFetch)
	c.of.free -= c.bytes
	return c.bytes
}

// Responded notes that a response of size bytes was written. It ends the claim, unless a later request
// has it by now.
func (r *Responses) Responded(c *Claim, request any, size int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.behind = size >= MinFetch/2; c.request == request {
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
	c.request, c.of, c.bytes = nil, nil, 0
}

package memory

import "sync"

// A Fetch may bring between MinFetch and MaxFetch bytes.
const (
	MinFetch = 128 << 10
	MaxFetch = 8 << 20
)

// Responses is the memory for the broker's answers on their way to clients. The Budget is the limit:
// an answer is read only when it fits. Claims keep answers so small that they seldom wait for it,
// because clients on slow links hold theirs for long.
//
// Only a Fetch that is not answered yet has a claim, so idle connections cost nothing. Consumers at
// the end of their logs always have such a Fetch, and get little by it. They share a part of their own.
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

// Claim is one connection's claim. It has one at most, because it holds one large answer at a time.
// The zero value claims nothing.
type Claim struct {
	request any // that it is for
	of      *part
	bytes   int64
	behind  bool // the last answer was large
}

// Claim returns how many of the bytes that it wants a Fetch may bring. It gets a quarter of what is
// free, so consumers that keep fetching come to equal shares.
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

// Answered notes that an answer of size bytes was written. It ends the claim, unless a later request
// has it by now.
func (r *Responses) Answered(c *Claim, request any, size int) {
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

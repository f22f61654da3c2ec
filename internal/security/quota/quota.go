// Package quota limits how fast clients produce, and how fast share groups consume. A broker cannot: it sees only the
// node's requests. Each node counts for itself, as each Kafka broker does.
package quota

import (
	"hash/maphash"
	"maps"
	"math"
	"sync"
	"time"

	"lockstep/kafkawire"
)

const (
	producerKey = "producer_byte_rate"
	consumerKey = "consumer_byte_rate"

	// burst is how many seconds' worth of its rate a client may use at once: Kafka's default quota.window.num full windows of 1
	// s.
	burst = 10 * time.Second

	// longest is the longest throttle time that fits in a response.
	longest = math.MaxInt32 * time.Millisecond
)

// Table has the byte rates. It is immutable. A nil Table has none.
type Table struct {
	rates map[kafkawire.Quota]float64
	users bool
}

// NewTable picks the byte rates from all of a broker's quotas.
func NewTable(all map[kafkawire.Quota]float64) *Table {
	t := &Table{rates: make(map[kafkawire.Quota]float64)}
	for q, rate := range all {
		if (q.Key == producerKey || q.Key == consumerKey) && rate > 0 {
			t.rates[q] = rate
			t.users = t.users || q.UserIs != kafkawire.NameAbsent
		}
	}
	if len(t.rates) == 0 {
		return nil
	}
	return t
}

// HasUsers reports whether a quota depends on the client's user.
func (t *Table) HasUsers() bool { return t != nil && t.users }

// Client is who produces or consumes.
type Client struct {
	User     string // empty if it is not known: quotas of users then do not apply
	ID       string
	Consumes bool
}

// precedence is Kafka's order of the kinds of names, for users and within that for client ids.
var precedence = []kafkawire.NameKind{kafkawire.NameGiven, kafkawire.NameDefault, kafkawire.NameAbsent}

// find returns a client's rate (0: unlimited), and the key under which its bytes are counted. A default quota counts each name
// separately; a quota without a user or client id counts all of them together.
func (t *Table) find(c Client) (rate float64, shared Client) {
	key := producerKey
	if c.Consumes {
		key = consumerKey
	}
	for _, user := range precedence {
		for _, id := range precedence {
			q := kafkawire.Quota{UserIs: user, User: given(user, c.User), ClientIs: id, Client: given(id, c.ID), Key: key}
			if rate := t.rates[q]; rate > 0 && (c.User != "" || user == kafkawire.NameAbsent) {
				return rate, Client{present(user, c.User), present(id, c.ID), c.Consumes}
			}
		}
	}
	return 0, Client{}
}

func given(kind kafkawire.NameKind, name string) string {
	if kind != kafkawire.NameGiven {
		return ""
	}
	return name
}

func present(kind kafkawire.NameKind, name string) string {
	if kind == kafkawire.NameAbsent {
		return ""
	}
	return name
}

// Meter counts what clients produce. Any goroutine may use it.
type Meter struct {
	seed maphash.Seed

	mu      sync.Mutex
	debts   map[uint64]debt // by a hash of the names, which clients choose and may be long
	sweepAt int
}

// debt is a leaky bucket: the client's bytes, which drain at its rate.
type debt struct {
	bytes, rate float64
	at          time.Time
}

func (d debt) left(now time.Time) float64 {
	return max(0, d.bytes-d.rate*max(0, now.Sub(d.at).Seconds()))
}

// NewMeter returns a Meter that has counted nothing.
func NewMeter() *Meter { return &Meter{seed: maphash.MakeSeed(), debts: make(map[uint64]debt)} }

// Record counts a request, and returns how long the client must wait before its next.
func (m *Meter) Record(t *Table, c Client, bytes int, now time.Time) time.Duration {
	if t == nil {
		return 0
	}
	rate, shared := t.find(c)
	if rate == 0 {
		return 0
	}
	key := maphash.Comparable(m.seed, shared)
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.debts) >= m.sweepAt {
		maps.DeleteFunc(m.debts, func(_ uint64, d debt) bool { return d.left(now) == 0 })
		m.sweepAt = 2*len(m.debts) + 1024
	}
	owed := m.debts[key].left(now) + float64(bytes)
	m.debts[key] = debt{owed, rate, now}
	wait := min(owed/rate-burst.Seconds(), longest.Seconds())
	return time.Duration(max(0, wait) * float64(time.Second))
}

package server

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A leader cannot see the clients that fail to connect to it. The other nodes can, because such a client keeps asking them for the
// leaders of its topics. A client that is content asks again only after minutes.

const (
	// A client counts as waiting from its repeatedRequests-th Metadata request in a row. Requests that come within minRequestGap
	// count once, since a client sends several when it starts. maxRequestGap is below the shortest common metadata.max.age.ms.
	repeatedRequests = 3
	minRequestGap    = time.Second
	maxRequestGap    = 25 * time.Second

	// trafficWindow is how long a waiting client, or a request for a partition, is remembered.
	trafficWindow = 30 * time.Second
)

// listenerTraffic is what the clients of one listener have done lately.
type listenerTraffic struct {
	servedAt atomic.Int64 // UnixNano of the last request that clients send to a partition's leader

	mu      sync.Mutex
	awaited map[int32]time.Time // by leader: when a waiting client was last sent to it
}

// metadataRequests counts a connection's Metadata requests in a row.
type metadataRequests struct {
	count int
	last  time.Time
}

func newTraffic(listeners []Listener) map[string]*listenerTraffic {
	all := make(map[string]*listenerTraffic)
	for _, l := range listeners {
		all[l.Name] = &listenerTraffic{awaited: make(map[int32]time.Time)}
	}
	return all
}

// noteRequest records a request for a partition. Any other may come from a client that has this node only as its bootstrap server.
func (c *conn) noteRequest(key int16) {
	switch kmsg.Key(key) {
	case kmsg.Produce, kmsg.Fetch, kmsg.ListOffsets, kmsg.ShareFetch:
		c.srv.metrics.traffic[c.Listener].servedAt.Store(time.Now().UnixNano())
	default:
	}
}

// noteLeaders records the leaders of topics that a client has named, if it keeps asking for them.
func (c *conn) noteLeaders(topics []kmsg.MetadataResponseTopic) {
	failed := func(t kmsg.MetadataResponseTopic) bool { return t.ErrorCode != 0 } // that is reason enough to ask again
	if len(topics) == 0 || slices.ContainsFunc(topics, failed) || !c.clientState.metadata.repeats(time.Now()) {
		return
	}

	traffic := c.srv.metrics.traffic[c.Listener]
	now := time.Now()
	traffic.mu.Lock()
	defer traffic.mu.Unlock()
	for i := range topics {
		for j := range topics[i].Partitions {
			if leader := topics[i].Partitions[j].Leader; leader > 0 {
				traffic.awaited[leader] = now
			}
		}
	}
}

// repeats counts a request, and reports whether the client is waiting.
func (m *metadataRequests) repeats(now time.Time) bool {
	switch gap := now.Sub(m.last); {
	case gap < minRequestGap:
		return false
	case gap > maxRequestGap:
		m.count = 0
	}
	m.count++
	m.last = now
	return m.count >= repeatedRequests
}

// Traffic returns the listeners that have had requests for partitions lately, and by listener the leaders for which clients may
// be waiting. Any goroutine.
func (s *Server) Traffic() (served []string, awaited map[string][]int32) {
	awaited = make(map[string][]int32)
	for name, traffic := range s.metrics.traffic {
		if time.Since(time.Unix(0, traffic.servedAt.Load())) < trafficWindow {
			served = append(served, name)
		}
		if leaders := traffic.awaitedLeaders(); leaders != nil {
			awaited[name] = leaders
		}
	}
	return served, awaited
}

func (t *listenerTraffic) awaitedLeaders() []int32 {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.awaited, func(_ int32, at time.Time) bool { return time.Since(at) >= trafficWindow })
	return slices.Sorted(maps.Keys(t.awaited))
}

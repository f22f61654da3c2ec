package server

import (
	"maps"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy/client"
)

// metrics counts clients' requests and the responses. Labels are the APIs and versions that are served, and Kafka's names
// of errors, so their number is bounded. The connection's writer counts a response once it is written. After the first
// response of a kind, counting takes no lock and allocates nothing.
type metrics struct {
	requests  *prometheus.CounterVec
	in, out   *prometheus.CounterVec
	seconds   *prometheus.HistogramVec
	throttled prometheus.Counter
	outdated  prometheus.Counter

	notAllowed *prometheus.CounterVec

	fromMemory, bytesFromMemory prometheus.Counter

	traffic map[string]*listenerTraffic // by listener, for status; the map does not change

	mu   sync.Mutex // taken to add to seen
	seen atomic.Pointer[map[responseKind]*responseCounters]
}

// responseKind is the key by which responses are counted.
type responseKind struct {
	key, version int16
	code         int16
	closed       bool // the connection was closed in place of a response
}

// responseCounters are the counters of one responseKind.
type responseCounters struct {
	requests, in, out prometheus.Counter
	seconds           prometheus.Observer
}

// closedLabel is the error label of a request whose connection was closed in place of a response.
const closedLabel = "closed"

func newMetrics() *metrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "lockstep", Name: name, Help: help}, labels)
	}
	m := &metrics{
		requests: counter("requests_total",
			"Client requests, by the first error in the response: Kafka's name, NONE, or `closed` if the connection was closed.",
			"api", "version", "error"),
		in:  counter("request_bytes_total", "Bytes of client requests, including refused ones.", "api"),
		out: counter("response_bytes_total", "Bytes of responses to clients.", "api"),
		throttled: prometheus.NewCounter(prometheus.CounterOpts{Namespace: "lockstep", Name: "produce_throttle_seconds_total",
			Help: "Throttle times that producers were given for exceeding producer_byte_rate."}),
		outdated: prometheus.NewCounter(prometheus.CounterOpts{Namespace: "lockstep", Name: "outdated_requests_total",
			Help: "Requests refused because they are older than Kafka 4 accepts. The log names each such client once."}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{Namespace: "lockstep", Name: "request_seconds",
			Help:    "Histogram of the time from a request's last byte until its response is written. A Fetch may wait for records.",
			Buckets: []float64{.001, .002, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5, 10, 30}}, []string{"api"}),
	}
	m.notAllowed = counter("connections_not_allowed_total", "Connections that were closed because the client's address is not in allowed_clients.", "listener")
	m.fromMemory = prometheus.NewCounter(prometheus.CounterOpts{Namespace: "lockstep", Name: "memory_fetches_total",
		Help: "Fetch requests that the node has served from its memory. The broker's metrics miss them."})
	m.bytesFromMemory = prometheus.NewCounter(prometheus.CounterOpts{Namespace: "lockstep", Name: "memory_fetch_bytes_total",
		Help: "Bytes of records that the node has served from its memory. The broker's BytesOutPerSec misses them."})
	m.seen.Store(&map[responseKind]*responseCounters{})
	return m
}

func (m *metrics) countFromMemory(bytes int) {
	m.fromMemory.Inc()
	m.bytesFromMemory.Add(float64(bytes))
}

// count counts one request and its response. Any goroutine may call it.
func (m *metrics) count(s *slot) {
	k := responseKind{s.key, s.version, s.code, s.closeErr != nil}
	a := (*m.seen.Load())[k]
	if a == nil {
		a = m.addKind(k)
	}
	a.requests.Inc()
	a.in.Add(float64(s.asked))
	a.out.Add(float64(max(len(s.resp), s.size)))
	a.seconds.Observe(time.Since(s.since).Seconds())
}

func (m *metrics) addKind(k responseKind) *responseCounters {
	m.mu.Lock()
	defer m.mu.Unlock()
	api := kmsg.NameForKey(k.key)
	version := strconv.Itoa(int(k.version))
	name := errorName(k.code)
	if k.closed {
		name = closedLabel
	}
	if known, ok := kafkawire.Lookup(k.key); !ok {
		api = "other"
		version = "other"
	} else if !known.Accepts(k.version) {
		version = "other"
	}
	a := &responseCounters{requests: m.requests.WithLabelValues(api, version, name),
		in: m.in.WithLabelValues(api), out: m.out.WithLabelValues(api), seconds: m.seconds.WithLabelValues(api)}
	// Versions that a client makes up must not fill the map.
	if version != "other" {
		next := maps.Clone(*m.seen.Load())
		next[k] = a
		m.seen.Store(&next)
	}
	return a
}

func errorName(code int16) string {
	if code == 0 {
		return "NONE"
	}
	return kerr.TypedErrorForCode(code).Message // UNKNOWN_SERVER_ERROR for a code without a name
}

// A Server is a Prometheus collector of its connections and their requests.

var descConnections = prometheus.NewDesc("lockstep_client_connections", "Open client connections.", []string{"listener"}, nil)

// Describe implements prometheus.Collector.
func (s *Server) Describe(ch chan<- *prometheus.Desc) {
	ch <- descConnections
	ch <- descFetchSessions
	ch <- descFetchSessionBytes
	ch <- descFetchSessionsDenied
	for _, c := range s.metrics.all() {
		c.Describe(ch)
	}
}

// Collect implements prometheus.Collector.
func (s *Server) Collect(ch chan<- prometheus.Metric) {
	open := make(map[string]int)
	for _, l := range s.cfg.Listeners {
		open[l.Name] = 0
	}
	for _, c := range s.snapshot() {
		open[c.Listener]++
	}
	for name, n := range open {
		ch <- prometheus.MustNewConstMetric(descConnections, prometheus.GaugeValue, float64(n), name)
	}
	s.collectFetchSessions(ch)
	for _, c := range s.metrics.all() {
		c.Collect(ch)
	}
}

func (m *metrics) all() []prometheus.Collector {
	return []prometheus.Collector{m.requests, m.in, m.out, m.seconds, m.throttled, m.outdated, m.notAllowed, m.fromMemory, m.bytesFromMemory}
}

// firstError returns the first error code in a response, 0 if there is none.
func firstError(resp kmsg.Response) int16 {
	switch r := resp.(type) {
	case *kmsg.ProduceResponse: // the API that is called most
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode != 0 {
					return p.ErrorCode
				}
			}
		}
		return 0
	case *kmsg.MetadataResponse: // may have very many partitions
		for _, t := range r.Topics {
			if t.ErrorCode != 0 {
				return t.ErrorCode
			}
		}
		return 0
	}
	code, _ := client.FirstError(resp).Wire()
	return code
}

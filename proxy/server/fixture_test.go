package server

import (
	"bytes"
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/internal/security/hostrules"
	"lockstep/internal/security/quota"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// patience bounds every wait of the tests; nothing is expected to take it.
const patience = 2 * time.Minute

const testListener = "PLAINTEXT"

// fixture is a proxy in front of one kfake broker, as node 1 of a cluster of three
// whose other nodes are only names.
type fixture struct {
	t        *testing.T
	srv      *Server
	addr     string
	broker   *kfake.Cluster
	upstream endpoint
	cluster  *fakeCluster
	producer *fakeProducer
	log      *logBuffer

	transactions *fakeTransactions
}

// testConfig is that of a proxy whose broker may have an authorizer, has no defects, and has not
// said its versions.
func testConfig(upstream string) Config {
	return Config{
		Listeners:        []Listener{{Name: testListener, Addr: "127.0.0.1:0"}},
		Upstream:         upstream,
		Brokers:          noSettings{},
		Transactions:     new(fakeTransactions),
		BrokerVersions:   func() []kmsg.ApiVersionsResponseApiKey { return nil },
		BrokerAuthorizes: func() bool { return true },
		HostRules:        func(context.Context) *hostrules.Rules { return new(hostrules.Rules) },
		Quotas:           func() *quota.Table { return nil },
		BrokerDefects:    func() ReadDefects { return ReadDefects{} },
		Limits:           testLimits(),
		Logger:           hclog.NewNullLogger(),
	}
}

// testLimits has the limits that a node takes from its settings.
func testLimits() Limits {
	return Limits{MaxFrameBytes: kafkawire.MaxFrameSize, MaxInflightBytesPerConn: 16 << 20, MaxInflightBytes: 256 << 20,
		FetchSessionBytes: 64 << 20, MaxConnections: 10_000, IdleTimeout: 10 * time.Minute, PartialRequestTimeout: 10 * time.Second}
}

// brokerTimeouts returns testLimits with other timeouts for the broker.
func brokerTimeouts(probe, upstream time.Duration) Limits {
	l := testLimits()
	l.ProbeTimeout, l.UpstreamTimeout = probe, upstream
	return l
}

// noAuthorizer is for newFixture: the broker is known to have none.
func noAuthorizer(c *Config) { c.BrokerAuthorizes = func() bool { return false } }

// newFixture starts a proxy. configure may change the configuration first.
func newFixture(t *testing.T, configure func(*Config)) *fixture {
	t.Helper()
	return newFixtureOn(t, tcp{}, configure)
}

func newFixtureOn(t *testing.T, on network, configure func(*Config)) *fixture {
	t.Helper()
	broker, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.MaxVersions(kversion.V4_0_0()),
		kfake.ListenFn(func(_, addr string) (net.Listener, error) { return on.Listen(t.Context(), addr) }))
	if err != nil {
		t.Fatalf("start kfake: %v", err)
	}
	t.Cleanup(broker.Close)
	f := &fixture{t: t, broker: broker, upstream: endpoint{on, broker.ListenAddrs()[0]}, log: &logBuffer{}}
	f.cluster = newFakeCluster(f.upstream)
	coordinateAt(t, f.cluster)
	f.producer = newFakeProducer(t, f.upstream)
	t.Cleanup(f.producer.close)
	cfg := testConfig(f.upstream.addr)
	cfg.Listeners[0].network = on
	cfg.Topics = Topics{AutoCreate: true, NumPartitions: 2}
	cfg.Logger = hclog.New(&hclog.LoggerOptions{Level: hclog.Info, Output: f.log})
	if configure != nil {
		configure(&cfg)
	}
	f.start(cfg)
	return f
}

func (f *fixture) start(cfg Config) {
	f.t.Helper()
	f.transactions = cfg.Transactions.(*fakeTransactions)
	f.srv, f.addr = serve(f.t, cfg, f.cluster, f.producer)
	f.cluster.setEndpoint(f.addr)
}

// serve runs a server until the test ends, and returns its address.
func serve(t testing.TB, cfg Config, cluster proxy.Cluster, producer proxy.Producer) (*Server, string) {
	t.Helper()
	srv, err := New(cfg, cluster, producer)
	if err != nil {
		t.Fatalf("new: %v", err)
	}
	if err := srv.Listen(); err != nil {
		t.Fatalf("listen: %v", err)
	}
	served := make(chan error, 1)
	go func() { served <- srv.Serve() }()
	t.Cleanup(func() {
		if err := srv.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
		if err := <-served; !errors.Is(err, ErrServerClosed) {
			t.Errorf("serve returned %v, want ErrServerClosed", err)
		}
	})
	return srv, srv.Addrs()[0].String()
}

// createTopic makes a topic in the catalog and on the broker.
func (f *fixture) createTopic(name string, partitions int32, config map[string]string) {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := f.cluster.CreateTopic(ctx, proxy.TopicSpec{Name: name, Partitions: partitions, Config: config}); err != nil {
		f.t.Fatalf("create topic %s: %v", name, err)
	}
}

// logBuffer captures the log.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(b)
}

// lines returns the captured lines that contain all of the words.
func (l *logBuffer) lines(words ...string) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var found []string
next:
	for line := range strings.SplitSeq(l.buf.String(), "\n") {
		for _, w := range words {
			if !strings.Contains(line, w) {
				continue next
			}
		}
		if line != "" {
			found = append(found, line)
		}
	}
	return found
}

// eventually waits for a condition that another goroutine brings about and that
// no channel tells of.
func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	deadline := time.After(patience)
	again := time.NewTicker(time.Millisecond)
	defer again.Stop()
	for !cond() {
		select {
		case <-again.C:
		case <-deadline:
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

// waitUpstream waits until n calls of all connections wait for the broker.
func (f *fixture) waitUpstream(n int) {
	f.t.Helper()
	eventually(f.t, "calls to wait for the broker", func() bool {
		waiting := 0
		for _, c := range f.srv.snapshot() {
			waiting += c.Broker.Waiting()
		}
		return waiting == n
	})
}

package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/groups/coordinator"
	"lockstep/internal/security/hostrules"
	"lockstep/internal/testkit/testcert"
	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/rights"
)

// route is how a client reaches the broker through a node.
type route struct {
	listener    string // as the configuration calls it
	broker      string // the protocol of the broker's listener for clients
	certificate bool   // the client shows one, and the broker is shown one in its name
}

func (r route) String() string {
	return fmt.Sprintf("%s to %s, certificate %t", r.listener, r.broker, r.certificate)
}

func hasSASL(protocol string) bool { return strings.HasPrefix(protocol, "SASL") }
func hasTLS(protocol string) bool  { return strings.HasSuffix(protocol, "SSL") }

// routes returns every kind of listener with every kind of connection to the broker.
func routes() []route {
	protocols := []string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}
	all := []route{{"SSL", "SSL", true}}
	for _, listener := range protocols {
		for _, broker := range protocols {
			all = append(all, route{listener, broker, false})
		}
	}
	return all
}

// countingCluster changes nothing, and counts what it is asked to change.
type countingCluster struct {
	*fakeCluster
	noSettings
	changes atomic.Int64
}

func (c *countingCluster) count() error { c.changes.Add(1); return nil }

func (c *countingCluster) CreateTopic(context.Context, proxy.TopicSpec) error    { return c.count() }
func (c *countingCluster) DeleteTopic(context.Context, *proxy.Topic) error       { return c.count() }
func (c *countingCluster) CreatePartitions(context.Context, string, int32) error { return c.count() }
func (c *countingCluster) CreateACLs(context.Context, []kafkawire.ACL) error     { return c.count() }
func (c *countingCluster) AlterQuotas(context.Context, []kafkawire.QuotaChange) error {
	return c.count()
}
func (c *countingCluster) ProducerID(context.Context) (int64, error) { return 1 << 40, c.count() }

func (c *countingCluster) AlterDefaults(context.Context, bool, []proxy.SettingEdit) error {
	return c.count()
}

func (c *countingCluster) AlterTopicConfig(context.Context, string, func(map[string]string) (map[string]string, error)) error {
	return c.count()
}

func (c *countingCluster) DeleteRecords(context.Context, *proxy.Topic, int32, int64) (int64, error) {
	return 0, c.count()
}

func (c *countingCluster) ACLs(context.Context, func(kafkawire.ACL) bool) ([]kafkawire.ACL, error) {
	return nil, nil
}

func (c *countingCluster) DeleteACLs(context.Context, []kafkawire.ACL) error { return c.count() }

func (c *countingCluster) AlterUsers(_ context.Context, changes []kafkawire.UserChange) []*proxy.KafkaError {
	c.changes.Add(1)
	return make([]*proxy.KafkaError, len(changes))
}

func (c *countingCluster) EndOffset(context.Context, *proxy.Topic, int32, bool) (int64, error) {
	return 42, nil
}

func (c *countingCluster) Append(_ *proxy.Topic, _ int32, _ kafkawire.Part, _ time.Time, done func(proxy.AppendResult)) {
	c.changes.Add(1)
	go done(proxy.AppendResult{})
}

// stubNode is a node before a stubBroker. It leads one topic, and coordinates one consumer group that
// has committed something, and one open transaction.
type stubNode struct {
	t       testing.TB
	route   route
	addr    string
	tls     *tls.Config // of clients
	broker  *stubBroker
	cluster *countingCluster
	catalog *fakeCatalog
	acls    atomic.Pointer[hostrules.Rules]

	transactions *fakeTransactions
}

func newStubNode(t testing.TB, r route, limits Limits) *stubNode {
	t.Helper()
	ca := testcert.NewCA(t, "ca")
	cert := []tls.Certificate{ca.Issue(t, "alice").Certificate}
	curves := []tls.CurveID{tls.X25519} // the fastest
	client, server := &tls.Config{RootCAs: ca.Pool(), ServerName: "127.0.0.1"}, &tls.Config{Certificates: cert, CurvePreferences: curves}
	kind := brokerKind{sasl: hasSASL(r.broker)}
	if r.certificate {
		client.Certificates, server.ClientAuth, server.ClientCAs = cert, tls.RequireAndVerifyClientCert, ca.Pool()
	}
	if hasTLS(r.broker) {
		kind.tls = server
	}
	n := &stubNode{t: t, route: r, broker: newStubBroker(t, kind), cluster: &countingCluster{fakeCluster: newFakeCluster(endpoint{})}}
	n.acls.Store(new(hostrules.Rules))
	cfg := testConfig(n.broker.addr)
	cfg.Limits, cfg.Brokers, cfg.Topics.AutoCreate, cfg.BrokerAuthenticates, cfg.Listeners[0].SASL = limits, n.cluster, true, true, hasSASL(r.listener)
	cfg.HostRules = func(context.Context) *hostrules.Rules { return n.acls.Load() }
	if hasTLS(r.listener) {
		n.tls, cfg.Listeners[0].TLS = client, server
	}
	if r.certificate {
		cfg.Upstream = newStubBroker(t, brokerKind{sasl: true}).addr // which serves no such client
		cfg.Certified = func(*x509.Certificate) (string, *tls.Config) { return n.broker.addr, client }
	} else if hasTLS(r.broker) {
		cfg.UpstreamTLS = client
	}
	cfg.BrokerVersions = func() []kmsg.ApiVersionsResponseApiKey {
		return []kmsg.ApiVersionsResponseApiKey{{ApiKey: int16(kmsg.CreateDelegationToken), MaxVersion: 3}}
	}
	n.transactions = cfg.Transactions.(*fakeTransactions)
	n.fill()
	_, n.addr = serve(t, cfg, n.cluster, n.cluster)
	n.cluster.setEndpoint(n.addr)
	return n
}

func (n *stubNode) fill() {
	led := proxy.Partition{Leader: 1, Replicas: []int32{1}, ISR: []int32{1}}
	n.cluster.update(func(v *proxy.View) {
		v.Topics.Put(&proxy.Topic{ID: 1, KafkaID: firstTopicID, Name: secretTopic, Partitions: []proxy.Partition{led, led}})
	})
	n.transactions.ids = map[string]proxy.TransactionState{secretID: {ID: secretID, State: "Ongoing", Partitions: []proxy.TopicPartition{{Topic: 1}}}}
	n.catalog = coordinateAt(n.t, n.cluster.fakeCluster)
	committed := make(chan int16)
	n.catalog.Commit(coordinator.Committer{Generation: -1}, consumers.OffsetCommit{Group: secretGroup, RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: fsm.TP{Topic: 1}, Offset: 40}}},
		func(code int16, _ []int16) { committed <- code })
	if code := <-committed; code != 0 {
		n.t.Fatalf("commit: code %d", code)
	}
}

// changes counts all that clients have changed.
func (n *stubNode) changes() int64 {
	n.catalog.mu.Lock()
	defer n.catalog.mu.Unlock()
	return n.cluster.changes.Load() + int64(n.catalog.state.Index) + int64(n.transactions.count())
}

// matrixConn is a client's connection, which the node may close at any time.
type matrixConn struct {
	net.Conn
	closed, used bool
}

func (n *stubNode) dial() *matrixConn {
	nc, err := net.Dial("tcp", n.addr)
	if err != nil {
		n.t.Fatal(err)
	}
	if n.tls != nil {
		nc = tls.Client(nc, n.tls)
	}
	return &matrixConn{Conn: nc}
}

// ask returns nil if the connection is closed in place of a response.
func (c *matrixConn) ask(t testing.TB, req kmsg.Request) kmsg.Response {
	c.SetDeadline(time.Now().Add(patience))
	_, _ = c.Write(kafkawire.AppendRequest(nil, kafkawire.RequestHeader{}, req)) // reading fails, too
	frame, err := wiretest.ReadResponseFrame(c, 1<<20)
	if isTimeout(err) {
		t.Fatalf("%s: neither an answer nor the end of the connection", kmsg.NameForKey(req.Key()))
	}
	if c.closed = err != nil; c.closed {
		return nil
	}
	resp, err := decodeAny[kmsg.Response](req, frame)
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

// outcome is what a client has got of a request.
type outcome struct {
	answer  string // its error codes, and where it names a secret; "" if there is none
	changed bool
}

func (n *stubNode) try(c *matrixConn, row matrixRow) (o outcome) {
	n.broker.clusterOps.Store(rights.AllOfCluster)
	if row.withoutCluster {
		n.broker.clusterOps.Store(0)
	}
	before := n.changes()
	if resp := c.ask(n.t, row.req); resp != nil {
		o.answer = "answered" + essentials(reflect.ValueOf(resp))
	}
	o.changed = n.changes() != before
	return o
}

func essentials(v reflect.Value) (text string) {
	switch v = reflect.Indirect(v); v.Kind() {
	case reflect.String:
		if strings.Contains(v.String(), secret) {
			return " " + secret
		}
	case reflect.Slice:
		for i := range v.Len() {
			text += essentials(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if name := v.Type().Field(i).Name; name == "ErrorCode" {
				text += fmt.Sprint(" ", v.Field(i).Int())
			} else if name != "ErrorMessage" {
				text += essentials(v.Field(i))
			}
		}
	}
	return text
}

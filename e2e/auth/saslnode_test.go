//go:build e2e

package auth

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"lockstep/e2e/harness"
)

// saslNode is one node whose broker knows clients by the mechanism under test.
// The user "writer" may read and write the topic "granted". It and the user
// "limited" may write to "bulk". Only "admin" may use "secret".
type saslNode struct {
	*harness.Node
	c     *harness.Cluster
	how   saslSetup
	admin *kgo.Client
}

// saslSetup is what differs between mechanisms.
type saslSetup struct {
	mechanism string
	host      string                     // that the node advertises
	broker    []string                   // lines of server.properties; the listener is CLIENTS
	jvm       []string                   // flags of the broker and of Java clients
	java      func(user string) []string // settings of a Java client
}

func newSASLNode(ctx context.Context, t *testing.T, dir string, how saslSetup) *saslNode {
	t.Helper()
	port := harness.FreePort(t)
	c := harness.NewClusterWith(t, harness.ClusterOpts{
		Dir: dir, Begin: 1,
		Settings: func(n *harness.Node) []string {
			return []string{"listeners=SASL_PLAINTEXT://" + n.KafkaAddr(), fmt.Sprintf("advertised_listeners=SASL_PLAINTEXT://%s:%d", how.host, n.KafkaPort),
				"broker.client_server=" + harness.Loopback(port), "broker.client_security_protocol=SASL_PLAINTEXT"}
		},
		Prepare: func(_ *testing.T, n *harness.Node) {
			harness.Secure(n.Broker, port)
			n.Broker.Settings = slices.Concat(n.Broker.Settings, []string{"listener.name.clients.sasl.enabled.mechanisms=PLAIN," + how.mechanism}, how.broker)
			n.Broker.ExtraFlags = how.jvm
		},
	})
	s := &saslNode{Node: c.Nodes[0], c: c, how: how}
	// Whatever else the advertised name stands for, the node is at this address.
	s.admin = s.client(t, kgo.SASL(adminByPlain()),
		kgo.Dialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", s.KafkaAddr())
		}))
	topics := []string{"granted", "bulk", "secret"}
	if err := createEachAs(ctx, s.admin, 1, topics...); err != nil {
		t.Fatal(err)
	}
	for _, topic := range topics {
		c.WaitBrokersHold(c.Nodes, topic, map[int32]int64{0: 0})
	}
	read, limited := aclOn("granted"), aclOn("bulk")
	read.Operation, limited.Principal = kmsg.ACLOperationRead, "User:limited"
	acls := []kmsg.CreateACLsRequestCreation{aclOn("granted"), aclOn("bulk"), read, limited}
	if err := createACLsAs(ctx, s.admin, s.Node, acls...); err != nil {
		t.Fatal(err)
	}
	harness.WaitFor(t, "the ACLs on the broker", 30*time.Second, func(ctx context.Context) error {
		have, err := brokerACLs(ctx, s.Node)
		if err == nil && len(have) != len(acls) {
			err = fmt.Errorf("it lists %q", have)
		}
		return err
	})
	return s
}

// adminByPlain prepares the tests, because franz-go has no GSSAPI of its own.
func adminByPlain() sasl.Mechanism { return plain.Auth{User: "admin", Pass: "admin"}.AsMechanism() }

func (s *saslNode) advertised() string { return fmt.Sprintf("%s:%d", s.how.host, s.KafkaPort) }

func (s *saslNode) client(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append(harness.ClientOpts(s.c.Bootstrap()), opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

// dial is a bare connection to the node.
func (s *saslNode) dial(t *testing.T) net.Conn {
	t.Helper()
	nc, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(t.Context(), "tcp", s.KafkaAddr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	if err := nc.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	return nc
}

// end asks the broker directly where a topic ends.
func (s *saslNode) end(ctx context.Context, t *testing.T, topic string) int64 {
	t.Helper()
	end, err := harness.EndOffset(ctx, s.Broker.Addr(), topic, 0)
	if err != nil {
		t.Fatal(err)
	}
	return end
}

// javaWrites runs Kafka's ProducerPerformance with records of 1 kB. It returns
// all that was printed, with the client's errors and metrics. A rate of -1 is none.
func (s *saslNode) javaWrites(ctx context.Context, t *testing.T, settings []string, topic string, records, rate int) (string, error) {
	t.Helper()
	settings = slices.Concat([]string{"security.protocol=SASL_PLAINTEXT", "sasl.mechanism=" + s.how.mechanism}, settings)
	d := harness.Kafka(t)
	return harness.RunTool(ctx, d.Java, slices.Concat(s.how.jvm, d.JVMFlags(256, filepath.Join(s.c.Dir, "ProducerPerformance.log")), []string{
		"org.apache.kafka.tools.ProducerPerformance", "--bootstrap-server", s.advertised(), "--topic", topic,
		"--num-records", fmt.Sprint(records), "--record-size", "1000", "--throughput", fmt.Sprint(rate),
		"--print-metrics", "--command-config", harness.IdempotentConfig(t, s.c.Dir, settings...)})...)
}

// javaStores is javaWrites of records that must all reach the broker.
func (s *saslNode) javaStores(ctx context.Context, t *testing.T, settings []string, topic string, records, rate int) string {
	t.Helper()
	want := s.end(ctx, t, topic) + int64(records)
	out, err := s.javaWrites(ctx, t, settings, topic, records, rate)
	if err != nil {
		t.Fatal(err)
	}
	if n := producerMetric(t, out, "record-error-total"); n != 0 {
		t.Fatalf("Java could not write %v records to %s:\n%.2000s", n, topic, out)
	}
	s.c.WaitBrokersHold(s.c.Nodes, topic, map[int32]int64{0: want})
	if end := s.end(ctx, t, topic); end != want {
		t.Errorf("%s ends at %d, want %d", topic, end, want)
	}
	return out
}

// javaFails is javaWrites of a record that must be refused with these words.
func (s *saslNode) javaFails(ctx context.Context, t *testing.T, settings []string, topic string, words ...string) {
	t.Helper()
	before := s.end(ctx, t, topic)
	out, err := s.javaWrites(ctx, t, settings, topic, 1, -1)
	for _, want := range words {
		if !strings.Contains(out, want) {
			t.Errorf("Java writes to %s and does not say %q: %v\n%.2000s", topic, want, err, out)
		}
	}
	if end := s.end(ctx, t, topic); end != before {
		t.Errorf("%s grew from %d to %d", topic, before, end)
	}
}

// producerMetric reads one figure of what --print-metrics printed.
func producerMetric(t *testing.T, out, name string) float64 {
	t.Helper()
	m := regexp.MustCompile(`(?m)^producer-metrics:` + name + `:\{.*\}\s*: (\S+)$`).FindStringSubmatch(out)
	if m == nil {
		t.Fatalf("Java printed no metric %s:\n%.2000s", name, out)
	}
	value, err := strconv.ParseFloat(m[1], 64)
	if err != nil {
		t.Fatal(err)
	}
	return value
}

// quota limits one user, by the name that the broker makes of its login. That
// user is throttled, and another is not.
func (s *saslNode) quota(ctx context.Context, t *testing.T) {
	if err := harness.AlterQuotasAs(ctx, s.admin, s.Node, harness.QuotaChange("producer_byte_rate", 10_000, "user", "limited")); err != nil {
		t.Fatal(err)
	}
	harness.WaitFor(t, "the quota on the broker", 30*time.Second, func(ctx context.Context) error {
		have, err := brokerQuotas(ctx, s.Node)
		if err == nil && !slices.Contains(have, "user=limited producer_byte_rate=10000") {
			err = fmt.Errorf("it lists %q", have)
		}
		return err
	})
	// All 300 kB go in one request. Its response names the throttle time, and the
	// test need not sit that time out.
	throttle := func(user string) float64 {
		settings := append(s.how.java(user), "batch.size=500000", "linger.ms=10000")
		return producerMetric(t, s.javaStores(ctx, t, settings, "bulk", 300, -1), "produce-throttle-time-max")
	}
	// Java prints NaN if no response named a time.
	if ms := throttle("limited"); !(ms > 0) {
		t.Errorf("a user with 10 kB/s wrote 300 kB at once: throttle time %v ms, want more than 0", ms)
	}
	if ms := throttle("writer"); ms > 0 {
		t.Errorf("a user without a quota was throttled for %v ms", ms)
	}
}

// halfway sends requests on connections where the administrator's login has had
// one response, without an error code. The node handles these requests itself, so
// it must not take that response for the end of the exchange.
func (s *saslNode) halfway(ctx context.Context, t *testing.T, begun func() net.Conn) {
	const group = "kept"
	control := s.dial(t)
	if _, err := saslOn(ctx, control, adminByPlain(), 1); err != nil {
		t.Fatal(err)
	}
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.SetVersion(8)
	commit.Group, commit.Generation, commit.Topics = group, -1, harness.CommitOf("secret", 0, 0)
	harness.WaitFor(t, "a group to delete", 30*time.Second, func(context.Context) error {
		resp, err := harness.RoundTripOn(control, commit)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode)
	})
	before := s.end(ctx, t, "secret")

	allTopics, deleteGroup := kmsg.NewPtrMetadataRequest(), kmsg.NewPtrDeleteGroupsRequest()
	allTopics.SetVersion(9)
	deleteGroup.Groups = []string{group}
	produce := harness.RawProduceRequest("secret", 0, harness.Batch{ProducerID: -1, Epoch: -1, Sequence: -1, Values: []string{"halfway"}}.Encode(), 5*time.Second)
	requests := map[string]kmsg.Request{"Metadata": allTopics, "DescribeCluster": kmsg.NewPtrDescribeClusterRequest(), "Produce": produce, "DeleteGroups": deleteGroup}
	names := slices.Sorted(maps.Keys(requests))
	for _, name := range names {
		resp, err := harness.RoundTripOn(begun(), requests[name])
		if !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("%s in the middle of a login: %+v, %v; want a closed connection", name, resp, err)
		}
	}

	// The same requests work after a whole login. They also show that nothing has
	// changed: the group is still there, and the record gets the next offset.
	for _, name := range names {
		resp, err := harness.RoundTripOn(control, requests[name])
		if err != nil {
			t.Fatalf("%s after a login: %v", name, err)
		}
		good := false
		switch r := resp.(type) {
		case *kmsg.MetadataResponse:
			good = slices.ContainsFunc(r.Topics, func(topic kmsg.MetadataResponseTopic) bool { return *topic.Topic == "secret" })
		case *kmsg.DescribeClusterResponse:
			good = r.ErrorCode == 0 && len(r.Brokers) == 1
		case *kmsg.ProduceResponse:
			p := r.Topics[0].Partitions[0]
			good = p.ErrorCode == 0 && p.BaseOffset == before
		case *kmsg.DeleteGroupsResponse:
			good = r.Groups[0].ErrorCode == 0
		}
		if !good {
			t.Errorf("%s after a login, when secret ended at %d: %+v", name, before, resp)
		}
	}
	s.c.WaitBrokersHold(s.c.Nodes, "secret", map[int32]int64{0: before + 1})
}

// firstSASLStep begins a login on nc and returns the response to its first message.
func firstSASLStep(t *testing.T, nc net.Conn, mechanism string, message []byte) *kmsg.SASLAuthenticateResponse {
	t.Helper()
	handshake := kmsg.NewPtrSASLHandshakeRequest()
	handshake.SetVersion(1)
	handshake.Mechanism = mechanism
	resp, err := harness.RoundTripOn(nc, handshake)
	if err == nil {
		err = kerr.ErrorForCode(resp.(*kmsg.SASLHandshakeResponse).ErrorCode)
	}
	if err != nil {
		t.Fatalf("SASL handshake: %v", err)
	}
	return saslStep(t, nc, message)
}

func saslStep(t *testing.T, nc net.Conn, message []byte) *kmsg.SASLAuthenticateResponse {
	t.Helper()
	req := kmsg.NewPtrSASLAuthenticateRequest()
	req.SetVersion(1)
	req.SASLAuthBytes = message
	resp, err := harness.RoundTripOn(nc, req)
	if err != nil {
		t.Fatalf("authenticate: %v", err)
	}
	return resp.(*kmsg.SASLAuthenticateResponse)
}

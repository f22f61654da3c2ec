//go:build e2e

package bench

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"lockstep/e2e/bench/features"
	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
	"lockstep/internal/testkit/testcert"
)

// featureSide is a side of TestBenchFeatures. It implements features.Servers.
type featureSide struct {
	*side
	b       *bench
	cluster *features.Cluster
}

func (b *bench) addFeatureSide(key string, c *harness.Contestant, loginSeeds []string) *featureSide {
	s := &featureSide{side: b.addSide(key, c), b: b}
	s.cluster = &features.Cluster{Servers: s, Seeds: c.Seeds, LoginSeeds: loginSeeds}
	return s
}

// startSecureLockstep starts brokers with an authorizer, and nodes with TLS between them and a second listener for SASL.
func (b *bench) startSecureLockstep(large bool) *featureSide {
	ca := testcert.NewCA(b.t, "bench")
	var loginSeeds []string
	c := harness.NewClusterWith(b.t, harness.ClusterOpts{Prepare: func(t *testing.T, n *harness.Node) {
		brokerPort, login := harness.FreePort(t), harness.Loopback(harness.FreePort(t))
		loginSeeds = append(loginSeeds, login)
		harness.Secure(n.Broker, brokerPort)

		listeners := fmt.Sprintf("PLAINTEXT://%s,SASL_PLAINTEXT://%s", n.KafkaAddr(), login)
		n.Settings = append(harness.RaftTLS(n.CertificateOf(t, ca), ca.CertFile), harness.KeyFileSetting(t),
			"listeners="+listeners, "advertised_listeners="+listeners, "broker.listeners=PLAINTEXT://"+n.Broker.Addr(),
			"broker.client_server="+harness.Loopback(brokerPort), "broker.client_security_protocol=SASL_PLAINTEXT")
		if !large {
			prepareNode(t, n)
			return
		}
		prepareNode(t, n, "-Xmx2g")
	}})
	c.BringLeadersHome()
	return b.addFeatureSide(report.Lockstep, &harness.Contestant{Seeds: c.Bootstrap(), Cluster: c, Copies: 3}, loginSeeds)
}

// startSecureNative starts a native cluster with the same authorizer and listeners. Like the nodes, it creates topics automatically.
func (b *bench) startSecureNative() *featureSide {
	var loginSeeds []string
	c := harness.NativeOf(b.t, report.Native, "", nil, func(broker *harness.Broker) {
		port, replication := harness.FreePort(b.t), broker.Settings
		loginSeeds = append(loginSeeds, harness.Loopback(port))
		harness.Secure(broker, port)
		broker.Settings = slices.Concat(replication, broker.Settings, nativeSettings, promptDeletion, []string{"auto.create.topics.enable=true"})
	})
	return b.addFeatureSide(report.Native, c, loginSeeds)
}

// context is not that of the row's test, which ends before the row's cleanup begins.
func (s *featureSide) context() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), 4*time.Minute)
}

func (s *featureSide) Await(what string, probe func(context.Context) error) {
	ctx, cancel := s.context()
	defer cancel()
	if err := harness.WaitUntil(ctx, 10*time.Millisecond, probe); err != nil {
		s.b.t.Fatalf("%s: wait for %s: %v", s.What, what, err)
	}
}

// AwaitHealth has nothing to wait for on a native cluster, where every replica has an acknowledged record.
func (s *featureSide) AwaitHealth() {
	if s.Cluster != nil {
		s.Cluster.WaitHealthy()
		s.Cluster.BringLeadersHome()
	}
}

func (s *featureSide) AwaitRemoval(prefix string) {
	ctx, cancel := s.context()
	defer cancel()
	s.b.must(s.awaitRemoval(ctx, prefix))
}

func (s *featureSide) Command(args ...string) string {
	ctx, cancel := s.context()
	defer cancel()
	out, err := s.Cluster.Node(1).CLI(ctx, args...)
	s.b.must(err)
	return out
}

func (s *featureSide) Doctor() int {
	ctx, cancel := s.context()
	defer cancel()
	return len(s.Cluster.Node(1).Findings(ctx, s.b.t, 0))
}

func (s *featureSide) Page(path string) string {
	page, err := get(s.b.t.Context(), s.Cluster.Node(1), path)
	s.b.must(err)
	return string(page)
}

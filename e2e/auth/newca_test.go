//go:build e2e

package auth

import (
	"fmt"
	"path/filepath"
	"testing"

	"lockstep/e2e/harness"
	"lockstep/internal/testkit/testcert"
)

// TestNewCA takes the steps of docs/operating/certificates.md for raft.tls. Halfway through
// each step a node is restarted, so that nodes with the old files and nodes with
// the new ones must accept each other.
func TestNewCA(t *testing.T) {
	old, next := testcert.NewCA(t, "old"), testcert.NewCA(t, "new")
	dir, certs := t.TempDir(), map[*harness.Node]*testcert.Cert{}
	caFile := func(n *harness.Node) string { return filepath.Join(dir, fmt.Sprint(n.ID, ".pem")) }
	c := harness.NewClusterWith(t, harness.ClusterOpts{Embedded: true, Settings: func(n *harness.Node) []string {
		certs[n] = n.CertificateOf(t, old)
		joinFiles(t, caFile(n), old.CertFile)
		return harness.RaftTLS(certs[n], caFile(n))
	}})
	const topic, partitions = "orders", 3
	c.CreateTopic(c.Node(1), topic, partitions)
	h := harness.NewHistory(topic)
	for i, step := range []func(*harness.Node){
		func(n *harness.Node) { joinFiles(t, caFile(n), old.CertFile, next.CertFile) },
		func(n *harness.Node) { certs[n].Replace(t, n.CertificateOf(t, next)) },
		func(n *harness.Node) { joinFiles(t, caFile(n), next.CertFile) },
	} {
		step(c.Node(1))
		step(c.Node(2))
		c.Node(2).StopProxy(t)
		c.Node(2).StartProxy(t)
		c.WaitHealthy()
		step(c.Node(3))
		harness.ProduceAll(t, h, c.Bootstrap(), fmt.Sprint("step", i), partitions, 10)
	}
	c.WaitBrokersHold(c.Nodes, topic, h.Ends())
	h.Check(c.ReadBrokers(c.Nodes, topic, partitions), partitions).Report(t)
}

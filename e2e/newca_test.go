//go:build e2e

package e2e

import (
	"crypto/x509"
	"fmt"
	"path/filepath"
	"testing"

	"lockstep/internal/testkit/testcert"
)

// TestNewCA takes the steps of docs/security.md for raft.tls. Halfway through
// each step a node is restarted, so that nodes with the old files and nodes with
// the new ones must accept each other.
func TestNewCA(t *testing.T) {
	old, next := testcert.NewCA(t, "old"), testcert.NewCA(t, "new")
	dir, certs := t.TempDir(), map[*node]*testcert.Cert{}
	caFile := func(n *node) string { return filepath.Join(dir, fmt.Sprint(n.id, ".pem")) }
	c := newClusterWith(t, clusterOpts{embedded: true, settings: func(n *node) []string {
		certs[n] = n.certificateOf(t, old)
		joinFiles(t, caFile(n), old.CertFile)
		return raftTLS(certs[n], caFile(n))
	}})
	const topic, partitions = "orders", 3
	c.createTopic(c.node(1), topic, partitions)
	h := newHistory(topic)
	for i, step := range []func(*node){
		func(n *node) { joinFiles(t, caFile(n), old.CertFile, next.CertFile) },
		func(n *node) { certs[n].Replace(t, n.certificateOf(t, next)) },
		func(n *node) { joinFiles(t, caFile(n), next.CertFile) },
	} {
		step(c.node(1))
		step(c.node(2))
		c.node(2).stopProxy(t)
		c.node(2).startProxy(t)
		c.waitHealthy()
		step(c.node(3))
		produceAll(t, h, c.bootstrap(), fmt.Sprint("step", i), partitions, 10)
	}
	c.waitBrokersHold(c.nodes, topic, h.ends())
	h.check(c.readBrokers(c.nodes, topic, partitions), partitions).report(t)
}

// certificateOf issues what a node shows its peers.
func (n *node) certificateOf(t *testing.T, ca *testcert.Cert, changes ...testcert.Change) *testcert.Cert {
	name := fmt.Sprintf("lockstep-node-%d", n.id)
	return ca.Issue(t, name, append(changes, func(c *x509.Certificate) { c.DNSNames = []string{name} })...)
}

func raftTLS(cert *testcert.Cert, caFile string) []string {
	return []string{"raft.tls.cert_file=" + cert.CertFile, "raft.tls.key_file=" + cert.KeyFile, "raft.tls.ca_file=" + caFile}
}

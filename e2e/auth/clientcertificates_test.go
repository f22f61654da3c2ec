//go:build e2e

package auth

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
	"lockstep/internal/testkit/testcert"
)

// TestClientCertificates: the broker knows the node and clients by certificates
// alone, and the node is its super user. A client has the permissions of its own
// certificate, by the broker's mapping rules; one without has none. ACLs that
// name a host and certificates near their end are noticed.
func TestClientCertificates(t *testing.T) {
	m := newMutualNode(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	admin := m.client(t, m.ca.Issue(t, "admin"), "127.0.0.1")
	if err := errors.Join(createEachAs(ctx, admin, 1, "granted", "secret"), createACLsAs(ctx, admin, m.Node, aclOn("granted"))); err != nil {
		t.Fatal(err)
	}
	writer := m.ca.Issue(t, "writer", func(c *x509.Certificate) { c.Subject.Organization = []string{"Müller, Inc."} })
	harness.WaitFor(t, "the right to write", 30*time.Second, func(ctx context.Context) error {
		return harness.SendAs(ctx, m.client(t, writer, "127.0.0.1"), "granted", "first")
	})
	if err := harness.SendAs(ctx, m.client(t, writer, "127.0.0.1"), "secret", "spy"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("produce to another topic: %v", err)
	}
	for name, cert := range map[string]*testcert.Cert{"no certificate": nil, "a stranger's": testcert.NewCA(t, "clients").Issue(t, "admin")} {
		short, done := context.WithTimeout(ctx, 2*time.Second)
		if err := deleteAs(short, m.client(t, cert, "127.0.0.1"), "secret"); err == nil {
			t.Errorf("a client with %s deleted a topic", name)
		}
		done()
	}
	t.Run("java", func(t *testing.T) { m.java(ctx, t, writer) })
	t.Run("hosts", func(t *testing.T) { m.hosts(ctx, t, admin, writer) })
	t.Run("doctor", func(t *testing.T) {
		found := m.Findings(ctx, t, 0)
		harness.Says(t, found, "ok", "the broker knows CN=lockstep-doctor as User:lockstep-doctor")
		harness.Says(t, found, "warning", "the broker refuses such clients")
		harness.Says(t, found, "ok", "the node enforces")
		harness.Says(t, found, "warning", "10.1.2.3")
	})
	waitWarning(m.Node, t, `"CN=server" of ssl expires`)
	waitWarning(m.Node, t, `"CN=server" of broker.bootstrap_server expires`)
	if end := harness.Metric(t, m.Node, `lockstep_certificate_expiry_timestamp_seconds{certificate="ssl"}`); int64(end) != m.server.Leaf.NotAfter.Unix() {
		t.Errorf("the metric says %v, the certificate %s", end, m.server.Leaf.NotAfter)
	}
	if end, err := harness.EndOffset(ctx, m.Broker.Addr(), "secret", 0); end != 0 || err != nil {
		t.Errorf("secret ends at %d: %v", end, err)
	}
}

// mutualNode is one node whose clients and broker speak mutual TLS.
type mutualNode struct {
	*harness.Node
	ca, server *testcert.Cert
}

func newMutualNode(t *testing.T) *mutualNode {
	t.Helper()
	ca, nodeCA, store := testcert.NewCA(t, "clients"), testcert.NewCA(t, "node 1"), filepath.Join(t.TempDir(), "broker.pem")
	server, own := ca.Issue(t, "server", testcert.Until(time.Now().AddDate(0, 0, 20))), ca.Issue(t, "lockstep")
	joinFiles(t, store, server.KeyFile, server.CertFile)
	ownAddr, clientsAddr := harness.Loopback(harness.FreePort(t)), harness.Loopback(harness.FreePort(t))
	c := harness.NewClusterWith(t, harness.ClusterOpts{
		Begin: 1,
		Via:   func(*harness.Broker) string { return ownAddr },
		Settings: func(n *harness.Node) []string {
			return []string{"listeners=SSL://" + n.KafkaAddr(), "advertised_listeners=SSL://" + n.KafkaAddr(),
				"ssl.cert_file=" + server.CertFile, "ssl.key_file=" + server.KeyFile, "ssl.ca_file=" + ca.CertFile, "ssl.client_auth=requested",
				"broker.security_protocol=SSL", "broker.ssl.ca_file=" + ca.CertFile, "broker.ssl.cert_file=" + own.CertFile, "broker.ssl.key_file=" + own.KeyFile,
				"broker.client_certificates.server=" + clientsAddr,
				"broker.client_certificates.ca_cert_file=" + nodeCA.CertFile, "broker.client_certificates.ca_key_file=" + nodeCA.KeyFile}
		},
		Prepare: func(_ *testing.T, n *harness.Node) {
			listeners := fmt.Sprintf("PLAINTEXT://%s,OWN://%s,CLIENTS://%s", n.Broker.Addr(), ownAddr, clientsAddr)
			n.Broker.Settings = []string{
				"listeners=" + listeners + ",CONTROLLER://" + harness.Loopback(n.Broker.ControllerPort), "advertised.listeners=" + listeners,
				"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OWN:SSL,CLIENTS:SSL",
				"ssl.keystore.type=PEM", "ssl.keystore.location=" + store, "ssl.client.auth=required",
				"ssl.truststore.type=PEM", "ssl.truststore.location=" + ca.CertFile, "listener.name.clients.ssl.truststore.location=" + nodeCA.CertFile,
				`ssl.principal.mapping.rules=RULE:^CN=([a-z-]+).*$/$1/`,
				"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
				"super.users=User:ANONYMOUS;User:lockstep;User:admin",
			}
		},
	})
	return &mutualNode{Node: c.Nodes[0], ca: ca, server: server}
}

// client connects from an address, and shows a certificate whoever has signed it.
func (m *mutualNode) client(t *testing.T, cert *testcert.Cert, from string) *kgo.Client {
	t.Helper()
	d := &tls.Dialer{NetDialer: &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}, Config: &tls.Config{RootCAs: m.ca.Pool()}}
	if cert != nil {
		d.Config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert.Certificate, nil }
	}
	cl, err := kgo.NewClient(append(harness.ClientOpts([]string{m.KafkaAddr()}), kgo.Dialer(d.DialContext), kgo.DisableIdempotentWrite(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

// java lists the topics with Kafka's own tool.
func (m *mutualNode) java(ctx context.Context, t *testing.T, cert *testcert.Cert) {
	dir := t.TempDir()
	store := filepath.Join(dir, "client.pem")
	joinFiles(t, store, cert.KeyFile, cert.CertFile)
	out, err := harness.Kafka(t).Tool(ctx, dir, "org.apache.kafka.tools.TopicCommand", "--bootstrap-server", m.KafkaAddr(), "--list", "--command-config",
		harness.IdempotentConfig(t, dir, "security.protocol=SSL", "ssl.keystore.type=PEM", "ssl.keystore.location="+store, "ssl.truststore.type=PEM", "ssl.truststore.location="+m.ca.CertFile))
	if out != "granted\n" || err != nil {
		t.Errorf("the writer sees %q: %v", out, err)
	}
}

// hosts denies the writer one address. An ACL that allows one is refused, and named if the broker has it.
func (m *mutualNode) hosts(ctx context.Context, t *testing.T, admin *kgo.Client, writer *testcert.Cert) {
	deny, allow, local := aclOn("granted"), aclOn("secret"), aclOn("secret")
	deny.Host, deny.PermissionType, allow.Host, local.Host = "127.0.0.2", harness.DenyACL, "10.1.2.3", "127.0.0.1"
	if err := createACLsAs(ctx, admin, m.Node, local); !errors.Is(err, kerr.InvalidRequest) {
		t.Errorf("allow one host: %v", err)
	}
	acl(t, ctx, m.Node, allow)
	acl(t, ctx, m.Node, local)
	if err := createACLsAs(ctx, admin, m.Node, deny); err != nil {
		t.Fatal(err)
	}
	waitWarning(m.Node, t, "10.1.2.3")
	for _, try := range []struct {
		topic, from string
		want        error
	}{
		{"granted", "127.0.0.2", kerr.TopicAuthorizationFailed},
		{"granted", "127.0.0.3", nil},
		{"secret", "127.0.0.3", kerr.TopicAuthorizationFailed},
	} {
		if err := harness.SendAs(ctx, m.client(t, writer, try.from), try.topic, "value"); !errors.Is(err, try.want) {
			t.Errorf("produce to %s from %s: %v, want %v", try.topic, try.from, err, try.want)
		}
	}
	// The rule is the writer's alone, so the node must have learned who is who.
	if err := harness.SendAs(ctx, m.client(t, m.ca.Issue(t, "admin"), "127.0.0.2"), "granted", "value"); err != nil {
		t.Errorf("produce as another user from the denied host: %v", err)
	}
}

// waitWarning waits for a warning in the status of a healthy cluster.
func waitWarning(n *harness.Node, t *testing.T, part string) {
	t.Helper()
	harness.WaitFor(t, "a warning about "+part, 30*time.Second, func(ctx context.Context) error {
		s, err := n.Status(ctx)
		if err == nil && (!s.Healthy || !mentions(s.Warnings(), part)) {
			err = fmt.Errorf("problems %q, warnings %q", s.Problems(), s.Warnings())
		}
		return err
	})
}

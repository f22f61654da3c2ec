//go:build e2e

package auth

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"software.sslmate.com/src/go-pkcs12"

	"lockstep/e2e/harness"
	"lockstep/internal/testkit/testcert"
)

// securedMove is a broker with users at 127.0.0.1, and an empty one for 127.0.0.2. Alice may use
// the topic orders, and nobody else but admin.
type securedMove struct {
	t          *testing.T
	ctx        context.Context
	dir        string
	ca         *testcert.Cert
	old, empty *harness.Broker
	port       int                         // of the listener with TLS
	as         func(user string) []kgo.Opt // a client of that listener
	alice      string                      // her principal
}

func newSecuredMove(t *testing.T) *securedMove {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	t.Cleanup(cancel)
	dir := harness.RunDir(t)
	return &securedMove{t: t, ctx: ctx, dir: dir, ca: testcert.NewCA(t, "company"), port: harness.FreePort(t),
		old: harness.MakeBroker(t, filepath.Join(dir, "old"), 1), empty: harness.MakeBroker(t, filepath.Join(dir, "empty"), 1)}
}

// Users log in over TLS, others come in plaintext, and the stores are JKS.
func TestInitWithSASL(t *testing.T) {
	m := newSecuredMove(t)
	const jaas = `org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin"`
	m.alice, m.as = "User:alice", func(user string) []kgo.Opt {
		return []kgo.Opt{kgo.DialTLSConfig(&tls.Config{RootCAs: m.ca.Pool()}), kgo.SASL(plain.Auth{User: user, Pass: user}.AsMechanism())}
	}
	stores := m.stores("JKS", "broker")
	m.move(fmt.Sprintf(`listeners=SASL_SSL://%[1]s,PLAINTEXT://%[2]s,CONTROLLER://%[3]s
advertised.listeners=SASL_SSL://%[1]s,PLAINTEXT://%[2]s
listener.security.protocol.map=SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
security.inter.broker.protocol=SASL_SSL
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
listener.name.sasl_ssl.plain.sasl.jaas.config=%[4]s \
  user_admin="admin" user_alice="alice" user_bob="bob";
listener.name.controller.plain.sasl.jaas.config=%[4]s user_admin="admin";
super.users=User:admin
`, harness.Loopback(m.port), m.old.Addr(), harness.Loopback(m.old.ControllerPort), jaas)+stores,
		"security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.jaas.config="+jaas+";\n"+stores)
	m.refused(m.client("127.0.0.2", m.old.Port))
}

// Users are their certificates, and the stores are PKCS12.
func TestInitWithClientCertificates(t *testing.T) {
	m := newSecuredMove(t)
	m.alice, m.as = "User:CN=alice", func(user string) []kgo.Opt {
		return []kgo.Opt{kgo.DialTLSConfig(&tls.Config{RootCAs: m.ca.Pool(), Certificates: []tls.Certificate{m.ca.Issue(t, user).Certificate}})}
	}
	m.move(fmt.Sprintf(`listeners=SSL://%[1]s,CONTROLLER://%[2]s
advertised.listeners=SSL://%[1]s
listener.security.protocol.map=SSL:SSL,CONTROLLER:SSL
inter.broker.listener.name=SSL
ssl.client.auth=required
super.users=User:CN=admin;User:CN=broker
`, harness.Loopback(m.port), harness.Loopback(m.old.ControllerPort))+m.stores("PKCS12", "broker"), "security.protocol=SSL\n"+m.stores("PKCS12", "admin"))
}

func (m *securedMove) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *securedMove) tool(name string, args ...string) string {
	m.t.Helper()
	out, err := harness.RunTool(m.ctx, name, args...)
	m.check(err)
	return out
}

// doctor requires that the doctor finds no error. The move goes on if it does.
func (m *securedMove) doctor(args ...string) string {
	m.t.Helper()
	out, err := harness.RunTool(m.ctx, harness.LockstepBinary(m.t), append([]string{"doctor", "--verbose"}, args...)...)
	m.t.Log(out)
	if err != nil {
		m.t.Error("the doctor finds errors")
	}
	return out
}

// stores has Java's keytool write a keystore and a truststore, and returns their settings.
func (m *securedMove) stores(kind, name string) string {
	const password = "changeit"
	own, file := m.ca.Issue(m.t, name), filepath.Join(m.dir, name)
	raw, err := pkcs12.Modern.Encode(own.PrivateKey, own.Leaf, []*x509.Certificate{m.ca.Leaf}, password)
	m.check(errors.Join(err, os.WriteFile(file+".p12", raw, 0o600)))
	m.tool("keytool", "-importkeystore", "-srckeystore", file+".p12", "-srcstorepass", password, "-destkeystore", file+".keys", "-deststoretype", kind, "-deststorepass", password)
	m.tool("keytool", "-importcert", "-noprompt", "-file", m.ca.CertFile, "-keystore", file+".trust", "-storetype", kind, "-storepass", password)
	return fmt.Sprintf("ssl.keystore.location=%[1]s.keys\nssl.keystore.password=%[2]s\nssl.truststore.location=%[1]s.trust\nssl.truststore.password=%[2]s\n", file, password)
}

func (m *securedMove) client(host string, port int, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(net.JoinHostPort(host, strconv.Itoa(port))), kgo.MetadataMinAge(100*time.Millisecond))...)
	m.check(err)
	m.t.Cleanup(cl.Close)
	return cl
}

// move takes the broker with these settings through the printed steps, with a client running.
func (m *securedMove) move(settings, client string) {
	t, file := m.t, func(b *harness.Broker) string { return filepath.Join(b.Dir, "server.properties") }
	m.check(errors.Join(m.old.Format(m.ctx), m.empty.Format(m.ctx)))
	base, err := os.ReadFile(file(m.old))
	m.check(err)
	harness.WriteSecret(t, file(m.old), []byte(strings.Replace(string(base), "inter.broker.listener.name=PLAINTEXT\n", "", 1)+settings+
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nnum.partitions=2\n"))
	clientFile, dir, root := filepath.Join(m.dir, "client.properties"), filepath.Join(m.dir, "cluster"), filepath.Join(m.dir, "root")
	harness.WriteSecret(t, clientFile, []byte(client))
	m.check(m.old.Spawn())
	alice := m.fill()

	lockstep := harness.LockstepBinary(t)
	t.Log(m.tool(lockstep, "init", "127.0.0.1", "127.0.0.2", "--broker-config", file(m.old), "--command-config", clientFile, "--dir", dir, "--root", root,
		"--listener-ca", m.ca.CertFile, "--listener-ca-key", m.ca.KeyFile, "--broker-port-offset", strconv.Itoa(harness.FreePort(t)-m.port),
		"--raft-port", strconv.Itoa(harness.FreePort(t)), "--admin-port", strconv.Itoa(harness.FreePort(t))))
	config := func(node string) string { return filepath.Join(root, node, "etc/lockstep/lockstep.yaml") }
	m.tool(lockstep, "init", "install", filepath.Join(dir, "node-1"), "--broker-config", file(m.old))
	m.tool(lockstep, "init", "install", filepath.Join(dir, "node-2"), "--broker-config", file(m.empty))
	m.doctor("--config", config("node-1"), "--command-config", clientFile)
	m.old.Stop(t)
	for node, b := range map[string]*harness.Broker{"node-1": m.old, "node-2": m.empty} {
		log, err := os.Create(filepath.Join(b.Dir, "lockstep.log"))
		m.check(errors.Join(err, b.Spawn()))
		p, err := harness.StartProcess(node, harness.CommandTo(log, lockstep, "serve", "--config", config(node)))
		m.check(errors.Join(err, log.Close()))
		t.Cleanup(func() { m.check(p.Kill9()) })
	}
	t.Setenv("LOCKSTEP_CONFIG", config("node-1"))
	m.tool(lockstep, "members", "set", "--wait", "3m")
	m.check(harness.SendAs(m.ctx, alice, "orders", "after"))
	m.tool(lockstep, "status", "--wait", "1m")
	m.tool(lockstep, "verify")
	m.doctorAsApplication(config("node-2"), clientFile)

	reader := m.client("127.0.0.2", m.port, append(m.as("alice"), kgo.ConsumeTopics("orders"))...)
	for read := 0; read < 2; {
		fetches := reader.PollFetches(m.ctx)
		m.check(fetches.Err())
		read += fetches.NumRecords()
	}
	m.refused(m.client("127.0.0.2", m.port, m.as("bob")...))
	out, err := m.old.Dist.Tool(m.ctx, m.dir, "org.apache.kafka.tools.TopicCommand", "--describe", "--command-config", clientFile, "--bootstrap-server", "127.0.0.2:"+strconv.Itoa(m.port))
	if err != nil || !strings.Contains(out, "PartitionCount: 2") {
		t.Errorf("Java's client at node 2: %v\n%s", err, out)
	}
}

// fill gives the broker its topic, and returns Alice's client after her first record.
func (m *securedMove) fill() *kgo.Client {
	admin := m.client("127.0.0.1", m.port, m.as("admin")...)
	create, grant := kmsg.NewPtrCreateTopicsRequest(), kmsg.NewPtrCreateACLsRequest()
	create.Topics = append(create.Topics, kmsg.CreateTopicsRequestTopic{Topic: "orders", NumPartitions: -1, ReplicationFactor: 1})
	grant.Creations = append(grant.Creations, kmsg.CreateACLsRequestCreation{ResourceType: harness.OnTopic, ResourceName: "orders", ResourcePatternType: harness.LiteralName,
		Principal: m.alice, Host: "*", Operation: harness.OpAll, PermissionType: harness.AllowACL})
	alice := m.client("127.0.0.1", m.port, m.as("alice")...)
	harness.WaitFor(m.t, "Alice's first record", 2*harness.BrokerReady, func(ctx context.Context) error {
		for _, req := range []kmsg.Request{create, grant} {
			if _, err := admin.Request(ctx, req); err != nil {
				return err
			}
		}
		return harness.SendAs(ctx, alice, "orders", "before")
	})
	return alice
}

// refused requires that a client gets as far as the broker's authorizer, and no further.
func (m *securedMove) refused(cl *kgo.Client) {
	m.t.Helper()
	if err := harness.SendAs(m.ctx, cl, "orders", "forbidden"); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		m.t.Errorf("a client without rights: %v", err)
	}
}

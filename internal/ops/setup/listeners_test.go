package setup

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/testkit/testcert"
)

func wantLines(t *testing.T, got kafkaconf.Properties, want string) {
	t.Helper()
	for key, value := range kafkaconf.Collect(must(kafkaconf.Parse([]byte(want)))) {
		if got[key] != value {
			t.Errorf("%s=%s, want %s", key, got[key], value)
		}
	}
}

func wantText(t *testing.T, want string, got ...any) {
	t.Helper()
	if text := strings.TrimSpace(fmt.Sprintln(got...)); text != want {
		t.Errorf("got  %s\nwant %s", text, want)
	}
}

// keystore returns the lines of a broker whose certificate has these names.
func keystore(t *testing.T, ca *testcert.Cert, names ...string) string {
	own := ca.Issue(t, "broker", func(c *x509.Certificate) { c.DNSNames = names })
	pem := string(must(os.ReadFile(own.KeyFile))) + string(must(os.ReadFile(own.CertFile)))
	return fmt.Sprintf("ssl.keystore.location=%s\nssl.truststore.location=%s\n", write(t, filepath.Join(t.TempDir(), "keystore.pem"), pem), ca.CertFile)
}

func TestDefaultsOfTopicsReachAllMachines(t *testing.T) {
	s := newSite(t, plainBroker+"num.partitions=12\nlog.retention.hours=48\nauto.create.topics.enable=FALSE\noffsets.retention.minutes=60\nmessage.max.bytes=10000000\nlog.dirs=/data").create()
	wantLines(t, s.lines(2), "offsets.retention.minutes=60\nnum.partitions=12\nlog.retention.hours=48\nmessage.max.bytes=10000000\nlog.dirs=\noffsets.topic.replication.factor=1")
	c := s.config(1)
	wantText(t, "false 0s 16MiB all [PLAINTEXT://0.0.0.0:9092] [PLAINTEXT://kafka-1.example:9092] 127.0.0.1:19092",
		c.Topics.AutoCreateTopicsEnable, c.Groups.OffsetsRetention, c.Raft.MaxEntryBytes, c.Topics.Adopt, c.Listeners, c.AdvertisedListeners, c.Broker.BootstrapServer)
}

const mixedBroker = `listeners=INTERNAL://192.0.2.1:9092,out-side://:9094,BACKDOOR://127.0.0.1:19092,CONTROLLER://:9093
advertised.listeners=INTERNAL://192.0.2.1:9092,OUT-SIDE://public.example:443
listener.security.protocol.map=INTERNAL:PLAINTEXT,OUT-SIDE:SASL_SSL,BACKDOOR:PLAINTEXT,CONTROLLER:PLAINTEXT
controller.listener.names=CONTROLLER
controller.quorum.voters=1@kafka-1.example:9093
authorizer.class.name=StandardAuthorizer
super.users=User:admin;
sasl.enabled.mechanisms=PLAIN
listener.name.out-side.plain.sasl.jaas.config=PlainLoginModule required user_admin="admin-secret";
`

func newMixedSite(t *testing.T, more string) *site {
	s := newSite(t, mixedBroker+more)
	s.Listeners = []string{"INTERNAL", "OUT-SIDE"}
	return s
}

// INTERNAL has no login, and only its address protects it.
func TestPrivateListenerIsNotOpenedUnasked(t *testing.T) {
	keys := keystore(t, testcert.NewCA(t, "company"), "*.example")
	const note = `"INTERNAL" is bound to the interface of 192.0.2.1`
	wantError(t, newSite(t, mixedBroker+keys).try(), `"INTERNAL" needs no login`)
	if s := newMixedSite(t, keys).create(); !strings.Contains(s.steps, note) {
		t.Errorf("it is opened without a word:\n%s", s.steps)
	}
	if s := newSite(t, "listeners=INTERNAL://192.0.2.1:9092\nlistener.security.protocol.map=INTERNAL:PLAINTEXT").create(); !strings.Contains(s.steps, note) {
		t.Errorf("the only listener moves without a word:\n%s", s.steps)
	}

	closed := newSite(t, mixedBroker+keys)
	closed.Listeners = []string{"OUT-SIDE"}
	wantText(t, "[OUT_SIDE://0.0.0.0:9094]", closed.create().config(2).Listeners)

	private := newSite(t, mixedBroker+keys)
	private.Names = []string{"192.0.2.1", "192.0.2.2", "192.0.2.3"}
	wantText(t, "INTERNAL://192.0.2.2:9092 false", private.create().config(2).Listeners[0], strings.Contains(private.steps, note))
}

func TestListenersKeepTheirSecurity(t *testing.T) {
	ca := testcert.NewCA(t, "company")
	s := newMixedSite(t, keystore(t, ca, "public.example", "kafka-2.example")).create()
	one, two := s.config(1), s.config(2)
	wantText(t, "[INTERNAL://192.0.2.1:9092 OUT_SIDE://0.0.0.0:9094] [INTERNAL://192.0.2.1:9092 OUT_SIDE://public.example:443]", one.Listeners, one.AdvertisedListeners)
	wantText(t, "[INTERNAL://kafka-2.example:9092 OUT_SIDE://0.0.0.0:9094] [INTERNAL://kafka-2.example:9092 OUT_SIDE://kafka-2.example:9094]", two.Listeners, two.AdvertisedListeners)
	wantText(t, "PLAINTEXT SASL_SSL 127.0.0.1:19095 127.0.0.1:19093 127.0.0.1:19094", two.Listeners[0].SecurityProtocol(), two.Listeners[1].SecurityProtocol(),
		two.Broker.BootstrapServer, two.Broker.ClientServer, two.Broker.ServerFor("OUT_SIDE"))
	wantLines(t, s.lines(1), `listeners=LOCKSTEP://127.0.0.1:19095,INTERNAL://127.0.0.1:19093,OUT-SIDE://127.0.0.1:19094,CONTROLLER://:9093
listener.security.protocol.map=LOCKSTEP:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,OUT-SIDE:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
super.users=User:admin;User:`+one.Broker.SASL.Username)
	wantLines(t, s.lines(3), `authorizer.class.name=StandardAuthorizer
sasl.enabled.mechanisms=PLAIN
listener.name.out-side.plain.sasl.jaas.config=PlainLoginModule required user_admin="admin-secret";
ssl.keystore.location=`)
	password := strings.TrimSpace(string(must(os.ReadFile(s.file(1, passwordFile)))))
	if strings.Contains(s.steps, password) || strings.Contains(s.steps, "admin-secret") || !strings.Contains(s.lines(1)["listener.name.lockstep.plain.sasl.jaas.config"], password) {
		t.Errorf("a password is printed, or the broker lacks the node's:\n%s", s.steps)
	}
	if !exists(s.file(1, listenerKey)) || !exists(s.file(2, listenerKey)) || !strings.Contains(s.steps, `"BACKDOOR" at 127.0.0.1:19092 is closed`) ||
		!strings.Contains(s.steps, "Node 3 needs a certificate for kafka-3.example") {
		t.Errorf("certificates or notes are missing:\n%s", s.steps)
	}
	_, err := Install(InstallOptions{Folder: s.file(3, ""), Group: -1})
	wantError(t, err, "the node needs "+listenerCert)
	must(Renew(s.Dir, Certificates{Life: day, ListenerCA: ca.CertFile, ListenerCAKey: ca.KeyFile}, ClientNames{}))
	for id, name := range map[int32]string{1: "public.example", 3: "kafka-3.example"} {
		pair := must(tls.LoadX509KeyPair(s.file(id, listenerCert), s.file(id, listenerKey)))
		if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: ca.Pool(), DNSName: name}); err != nil {
			t.Error(err)
		}
		must(Install(InstallOptions{Folder: s.file(id, ""), Group: -1}))
	}
}

func TestCertificatesStayPrincipals(t *testing.T) {
	s := newSite(t, "listeners=SSL://:9093\nssl.client.auth=requested\n"+keystore(t, testcert.NewCA(t, "company"), "*.example")).create()
	c := s.config(2)
	wantText(t, "requested 127.0.0.1:19093 127.0.0.1:19095", c.SSL.ClientAuth, c.Broker.ClientCertificates.Server, c.Broker.ClientServer)
	must(Install(InstallOptions{Folder: s.file(2, ""), Group: -1}))
	seen := s.lines(2).Of("SSL")
	issuer := must(tls.LoadX509KeyPair(c.Broker.ClientCertificates.CACertFile, c.Broker.ClientCertificates.CAKeyFile))
	if trusted := must(seen.Trusted()); seen["ssl.client.auth"] != "required" || len(trusted) != 1 || !trusted[0].Equal(issuer.Leaf) ||
		must(seen.KeyPair()).Leaf.CheckSignatureFrom(issuer.Leaf) != nil {
		t.Errorf("the broker does not trust the node's CA alone: %q", seen)
	}
	if other := must(tls.LoadX509KeyPair(s.file(3, issuerCert), s.file(3, issuerKey))); other.Leaf.Equal(issuer.Leaf) {
		t.Error("two nodes share the CA of their clients")
	}
}

// secureBroker starts a broker with SASL_SSL that reports these settings, and returns how to ask it.
func secureBroker(t *testing.T, configs ...kmsg.DescribeConfigsResponseResourceConfig) Source {
	ca := testcert.NewCA(t, "company")
	c := must(kfake.NewCluster(kfake.NumBrokers(1), kfake.ClusterID("running"), kfake.EnableSASL(), kfake.Superuser("SCRAM-SHA-512", "admin", "admin-secret"),
		kfake.TLS(&tls.Config{Certificates: []tls.Certificate{ca.Issue(t, "broker").Certificate}})))
	t.Cleanup(c.Close)
	c.ControlKey(int16(kmsg.DescribeConfigs), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		asked, resp := r.(*kmsg.DescribeConfigsRequest).Resources[0], r.ResponseKind().(*kmsg.DescribeConfigsResponse)
		resp.Resources = []kmsg.DescribeConfigsResponseResource{{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName, Configs: configs}}
		return resp, nil, true
	})
	dir := t.TempDir()
	return Source{File: write(t, filepath.Join(dir, "server.properties"), "num.partitions=3\nlisteners=SASL_SSL://"+c.ListenAddrs()[0]),
		CommandConfig: write(t, filepath.Join(dir, "client.properties"), "security.protocol = sasl_ssl\r\nsasl.mechanism=SCRAM-SHA-512\r\nssl.truststore.location="+ca.CertFile+
			"\r\nsasl.jaas.config=ScramLoginModule required \\\r\n  username=\"admin\" \\\r\n  password=\"admin-secret\";\r\n")}
}

func TestReadsTheRunningBroker(t *testing.T) {
	setting := func(name, value string, source kmsg.ConfigSource) kmsg.DescribeConfigsResponseResourceConfig {
		return kmsg.DescribeConfigsResponseResourceConfig{Name: name, Value: &value, Source: source}
	}
	s := secureBroker(t, setting("num.partitions", "6", kmsg.ConfigSourceDynamicDefaultBrokerConfig), setting("log.retention.hours", "168", kmsg.ConfigSourceDefaultConfig))
	b := must(ReadBroker(t.Context(), s))
	wantText(t, `running 6  ["admin"]`, b.ClusterID, b.Settings["num.partitions"], b.Settings["log.retention.hours"], b.Users)

	write(t, s.CommandConfig, strings.Replace(string(must(os.ReadFile(s.CommandConfig))), "admin-secret", "wrong", 1))
	_, err := ReadBroker(t.Context(), s)
	wantError(t, err, "check username and password")
	s.CommandConfig = ""
	_, err = ReadBroker(t.Context(), s)
	wantError(t, err, "pass --command-config")
	for source, want := range map[kmsg.ConfigSource]string{kmsg.ConfigSourceStaticBrokerConfig: "--broker-config has others", kmsg.ConfigSourceDynamicBrokerConfig: "dynamic setting"} {
		_, err = ReadBroker(t.Context(), secureBroker(t, setting("listeners", "SASL_SSL://:1", source)))
		wantError(t, err, want)
	}
}

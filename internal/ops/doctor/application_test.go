package doctor

import (
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/cluster/status"
	"lockstep/internal/testkit/testaddr"
	"lockstep/internal/testkit/testcert"
)

// fakeCluster is two servers with the listener APPS, and the status that a node would report for them.
type fakeCluster struct {
	servers *kfake.Cluster
	cfg     configs.Config
	cluster status.Cluster
	down    error
}

func newFakeCluster(t *testing.T, protocol string, opts ...kfake.Opt) *fakeCluster {
	t.Helper()
	servers, err := kfake.NewCluster(append(opts, kfake.NumBrokers(2), kfake.ClusterID("ours"))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(servers.Close)

	a := &fakeCluster{servers: servers}
	a.cfg.Listeners = []configs.Listener{{Name: "APPS", Protocol: protocol}}
	a.cluster.ClusterID = "ours"
	for id, addr := range servers.ListenAddrs() {
		a.cluster.Nodes = append(a.cluster.Nodes, status.Node{ID: int32(id), Alive: true, Kafka: map[string]string{"APPS": addr}})
	}
	return a
}

func (a *fakeCluster) check(t *testing.T, properties string) []Finding {
	t.Helper()
	file := ""
	if properties != "" {
		file = filepath.Join(t.TempDir(), "client.properties")
		if err := os.WriteFile(file, []byte(properties), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	ask := func(context.Context) (status.Cluster, error) { return a.cluster, a.down }
	return applicationCheck(a.cfg, file, ask).Run(t.Context())
}

// Scripts rely on doctor's exit code, so an advertised address that this machine cannot reach must not be an Error.
func TestApplicationWithoutAFileFindsNoError(t *testing.T) {
	closed := testaddr.New().Free(t)
	for _, tt := range []struct {
		severity Severity
		says     string
		change   func(*fakeCluster)
	}{
		{OK, "node 1 at APPS://", func(*fakeCluster) {}},
		{Unknown, "the node does not run", func(a *fakeCluster) { a.down = syscall.ECONNREFUSED }},
		{Unknown, "no node advertises", func(a *fakeCluster) { a.cluster.Nodes = nil }},
		{Unknown, "is down", func(a *fakeCluster) { a.cluster.Nodes[1].Alive = false }},
		{Unknown, "has no listener APPS", func(a *fakeCluster) { a.cfg.Listeners = nil }},
		{Unknown, "protocol=SSL", func(a *fakeCluster) { a.cfg.Listeners[0].Protocol = "SSL" }},
		{Unknown, "protocol=SASL_PLAINTEXT", func(a *fakeCluster) { a.cfg.Broker.SecurityProtocol = "SASL_SSL" }},
		{Warning, "cannot connect", func(a *fakeCluster) { a.cluster.Nodes[1].Kafka["APPS"] = closed }},
		{Unknown, "the same address", func(a *fakeCluster) { a.cluster.Nodes[1].Kafka = a.cluster.Nodes[0].Kafka }},
		{Warning, `"ours" responds there`, func(a *fakeCluster) { a.cluster.ClusterID = "other" }},
		{Warning, "a broker or another listener", func(a *fakeCluster) { a.cluster.Nodes[1].ID = 7 }},
	} {
		t.Run(tt.says, func(t *testing.T) {
			a := newFakeCluster(t, "PLAINTEXT")
			tt.change(a)

			found := a.check(t, "")
			has(t, found, tt.severity, tt.says)
			if HasErrors(found) {
				t.Errorf("an error: %+v", found)
			}
		})
	}
}

const applicationLogin = `security.protocol=SASL_SSL
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
  username="app" password="hunter2";
`

func TestApplicationWithAFile(t *testing.T) {
	ca := testcert.NewCA(t, "company")
	a := newFakeCluster(t, "SASL_SSL", kfake.EnableSASL(), kfake.Superuser("PLAIN", "app", "hunter2"),
		kfake.TLS(&tls.Config{Certificates: []tls.Certificate{ca.Issue(t, "node").Certificate}}))
	good := applicationLogin + "ssl.truststore.location=" + ca.CertFile + "\n"

	for name, tt := range map[string]struct {
		properties string
		severity   Severity
		says       string
	}{
		"good":             {good, OK, "accepts the login"},
		"from Notepad":     {"\ufeff" + strings.ReplaceAll(good, "\n", "\r\n"), OK, "accepts the login"},
		"another CA":       {good + "ssl.truststore.location=" + testcert.NewCA(t, "other").CertFile, Error, "unknown authority"},
		"Kerberos":         {good + "sasl.mechanism=GSSAPI", Unknown, `not checked with --command-config: sasl.mechanism "GSSAPI"`},
		"no mechanism":     {good + "sasl.mechanism=", Unknown, "sasl.mechanism is not set"},
		"another protocol": {good + "security.protocol=SSL", Warning, "no listener has the protocol"},
		"in one line":      {strings.ReplaceAll(good, "\n", `\n`), Unknown, `"SASL_SSL..."`},
		"after a path":     {good + "ssl.keystore.location=keys ssl.keystore.password=hunter2", Unknown, "one setting a line"},
		"two lines joined": {strings.ReplaceAll(good, "PLAIN\n", "PLAIN "), Unknown, `"PLAIN..."`},
	} {
		t.Run(name, func(t *testing.T) {
			found := a.check(t, tt.properties)
			has(t, found, tt.severity, tt.says)
			if strings.Contains(strings.ToLower(fmt.Sprint(found)), "hunter2") {
				t.Errorf("the password is shown: %+v", found)
			}
		})
	}
}

func TestApplicationPasswordIsNotSentToOtherListeners(t *testing.T) {
	a := newFakeCluster(t, "SASL_PLAINTEXT")
	a.cfg.Listeners = append(a.cfg.Listeners, configs.Listener{Name: "SASL_SSL"})
	a.servers.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		t.Errorf("the listener without TLS got %T", req)
		return nil, nil, false
	})

	has(t, a.check(t, applicationLogin), Unknown, "APPS needs security.protocol=SASL_PLAINTEXT")
}

//go:build e2e

package soak

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"lockstep/e2e/harness"
	"lockstep/internal/testkit/testcert"
)

// The load's user may read and write what begins with prefix, and nothing else.
const (
	prefix      = "soak-"
	eventsTopic = prefix + "events"
	ordersTopic = prefix + "orders" // written in transactions
	hiddenTopic = "hidden"          // left out of that user's listings
	partitions  = 3
)

// cluster is three nodes on Kafka with TLS, ACLs and a backup. All other settings of the nodes are the defaults.
type cluster struct {
	*harness.Cluster
	ca *testcert.Cert
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{ca: testcert.NewCA(t, "soak")}
	dir := harness.RunDir(t)
	store, keyFile := filepath.Join(dir, "backup"), filepath.Join(dir, "key")
	if err := os.Mkdir(store, 0o755); err != nil {
		t.Fatal(err)
	}
	harness.WriteSecret(t, keyFile, []byte(harness.EncryptionKey+"\n"))

	c.Cluster = harness.NewClusterWith(t, harness.ClusterOpts{Dir: dir, Groups: 3, Prepare: func(t *testing.T, n *harness.Node) {
		c.secure(t, n)
		n.Settings = append(n.Settings, "backup.to="+store, "backup.key_file="+keyFile)

		// The live heap is computed from the collector's goal, so the caller's environment must not change that.
		n.Env = []string{"GOGC=100", "GOMEMLIMIT="}
		// These are Kafka's defaults. With the shorter ones of the harness, a busy machine fences a living broker.
		n.Broker.Settings = append(n.Broker.Settings, "broker.session.timeout.ms=9000", "broker.heartbeat.interval.ms=2000")
	}})

	admin, err := c.client("admin")
	c.must(err)
	defer admin.Close()
	c.must(retry(t.Context(), func(ctx context.Context) error { return createTopics(ctx, admin) }))
	c.must(retry(t.Context(), func(ctx context.Context) error { return grantRights(ctx, admin) }))
	c.WaitHealthy()
	return c
}

// secure gives all ports of a node TLS, and its broker logins and an authorizer.
func (c *cluster) secure(t *testing.T, n *harness.Node) {
	loginPort := harness.FreePort(t)
	harness.Secure(n.Broker, loginPort)

	cert, listener := n.CertificateOf(t, c.ca), "SASL_SSL://"+n.KafkaAddr()
	n.Settings = append(harness.RaftTLS(cert, c.ca.CertFile),
		"listeners="+listener, "advertised_listeners="+listener, "ssl.cert_file="+cert.CertFile, "ssl.key_file="+cert.KeyFile,
		"admin.tls.cert_file="+cert.CertFile, "admin.tls.key_file="+cert.KeyFile,
		"broker.client_server="+harness.Loopback(loginPort), "broker.client_security_protocol=SASL_PLAINTEXT")
	n.Secure = &harness.AdminTLS{
		Flags:  []string{"--admin-ca", c.ca.CertFile},
		Client: &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{TLSClientConfig: c.clientTLS()}},
	}
}

func (c *cluster) clientTLS() *tls.Config { return &tls.Config{RootCAs: c.ca.Pool()} }

// client returns a client of franz-go with that library's own timeouts. Any goroutine may call it.
func (c *cluster) client(user string, opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts,
		kgo.SeedBrokers(c.Bootstrap()...),
		kgo.DialTLSConfig(c.clientTLS()),
		kgo.SASL(plain.Auth{User: user, Pass: user}.AsMechanism()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0))...)
}

func createTopics(ctx context.Context, admin *kgo.Client) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	for _, name := range []string{eventsTopic, ordersTopic, hiddenTopic} {
		req.Topics = append(req.Topics, harness.NewTopic(name, partitions))
	}
	resp, err := req.RequestWith(ctx, admin)
	if err != nil {
		return err
	}

	for _, topic := range resp.Topics {
		if topic.ErrorCode != kerr.TopicAlreadyExists.Code {
			err = errors.Join(err, kerr.ErrorForCode(topic.ErrorCode))
		}
	}
	return err
}

func grantRights(ctx context.Context, admin *kgo.Client) error {
	allow := func(op kmsg.ACLOperation, on kmsg.ACLResourceType) kmsg.CreateACLsRequestCreation {
		return kmsg.CreateACLsRequestCreation{
			Principal: "User:writer", Host: "*", PermissionType: harness.AllowACL, Operation: op,
			ResourceType: on, ResourcePatternType: harness.PrefixName, ResourceName: prefix,
		}
	}
	req := &kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{
		allow(harness.OpRead, harness.OnTopic), allow(harness.OpWrite, harness.OnTopic),
		allow(harness.OpRead, harness.OnGroup), allow(harness.OpWrite, harness.OnTransaction),
	}}
	resp, err := req.RequestWith(ctx, admin)
	if err != nil {
		return err
	}

	for _, result := range resp.Results {
		err = errors.Join(err, kerr.ErrorForCode(result.ErrorCode))
	}
	return err
}

func (c *cluster) must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

// retry calls attempt until it succeeds, or until patience has passed.
func retry(ctx context.Context, attempt func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return harness.WaitUntil(ctx, time.Second, attempt)
}

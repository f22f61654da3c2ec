//go:build e2e

package auth

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha512"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"lockstep/e2e/harness"
)

// TestSCRAMUsers adds, changes, lists and deletes users with kafka-configs, each
// time through another node. Every broker lets them in, also one that was
// refilled. A user that only one broker has is named. No node writes a salted
// password or the key where others could read it.
func TestSCRAMUsers(t *testing.T) {
	c := newUsersCluster(t, "log.level=trace", "raft.snapshot_bytes=1MiB")
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()

	configUsers(c, ctx, 1, "--alter", "--entity-name", "alice", "--add-config", "SCRAM-SHA-512=[password=first]")
	letsIn(c, "alice", "first", true)
	configUsers(c, ctx, 2, "--alter", "--entity-name", "alice", "--add-config", "SCRAM-SHA-512=[iterations=5000,password=second]")
	letsIn(c, "alice", "second", true)
	letsIn(c, "alice", "first", false)
	secrets := addKnownUser(c, ctx, "bob", "bobs-password")
	if out := configUsers(c, ctx, 3, "--describe"); !strings.Contains(out, "'alice' are SCRAM-SHA-512=iterations=5000") || !strings.Contains(out, "'bob'") {
		t.Errorf("kafka-configs lists:\n%s", out)
	}
	configUsers(c, ctx, 3, "--alter", "--entity-name", "alice", "--delete-config", "SCRAM-SHA-512")
	letsIn(c, "alice", "second", false)
	for _, n := range c.Nodes {
		secretsAbsent(t, n, secrets...) // while the log has the entries
	}

	c.WipeBrokerOf(ctx, c.Node(2))
	letsIn(c, "bob", "bobs-password", true)
	letsIn(c, "alice", "second", false)
	c.WaitHealthy()
	namesDirectUser(c, ctx)

	snapshotCatalog(c, ctx)
	for _, n := range c.Nodes {
		secretsAbsent(t, n, secrets...)
	}
	bundled := bundleOf(c, ctx)
	for _, s := range secrets {
		if bytes.Contains(bundled, []byte(s)) {
			t.Errorf("the bundle holds the secret %q", s)
		}
	}
}

// newUsersCluster has brokers that take PLAIN and SCRAM.
func newUsersCluster(t *testing.T, settings ...string) *harness.Cluster {
	ports, keyFile := map[int]int{}, harness.KeyFileSetting(t)
	return harness.NewClusterWith(t, harness.ClusterOpts{
		Settings: func(n *harness.Node) []string {
			ports[n.ID] = harness.FreePort(t)
			return append([]string{keyFile, "broker.client_server=" + harness.Loopback(ports[n.ID])}, settings...)
		},
		Prepare: func(_ *testing.T, n *harness.Node) {
			harness.Secure(n.Broker, ports[n.ID])
			n.Broker.Settings = append(n.Broker.Settings, "listener.name.clients.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
				"listener.name.clients.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;")
		},
	})
}

// configUsers runs kafka-configs as a super user.
func configUsers(c *harness.Cluster, ctx context.Context, via int, args ...string) string {
	c.T.Helper()
	login := harness.IdempotentConfig(c.T, c.Dir, "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN",
		`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin";`)
	out, err := harness.Kafka(c.T).Tool(ctx, c.Dir, "kafka.admin.ConfigCommand",
		append([]string{"--bootstrap-server", c.Node(via).KafkaAddr(), "--command-config", login, "--entity-type", "users"}, args...)...)
	if err != nil {
		c.T.Fatal(err)
	}
	return out
}

// letsIn waits until a login succeeds at every node, or is refused at every node.
func letsIn(c *harness.Cluster, user, password string, want bool) {
	c.T.Helper()
	harness.WaitFor(c.T, fmt.Sprintf("the login of %s with %s to be %t", user, password, want), time.Minute, func(ctx context.Context) error {
		for _, n := range c.Nodes {
			nc, err := (&net.Dialer{}).DialContext(ctx, "tcp", n.KafkaAddr())
			if err != nil {
				return err
			}
			_, err = saslOn(ctx, nc, scram.Auth{User: user, Pass: password}.AsSha512Mechanism(), 1)
			nc.Close()
			if want && err != nil || !want && !errors.Is(err, kerr.SaslAuthenticationFailed) {
				return fmt.Errorf("node %d answers %w", n.ID, err)
			}
		}
		return nil
	})
}

// addKnownUser salts a password itself, and returns what no node may write, in each usual notation.
func addKnownUser(c *harness.Cluster, ctx context.Context, user, password string) (secrets []string) {
	c.T.Helper()
	req := harness.SetUser(user, harness.SCRAMSHA512, 4096)
	salted, err := pbkdf2.Key(sha512.New, password, req.Upsertions[0].Salt, 4096, sha512.Size)
	key, malformed := hex.DecodeString(harness.EncryptionKey)
	if err = errors.Join(err, malformed); err != nil {
		c.T.Fatal(err)
	}
	req.Upsertions[0].SaltedPassword = salted
	alterUsers(c, ctx, req)
	letsIn(c, user, password, true)
	for _, b := range [][]byte{salted, key} {
		secrets = append(secrets, string(b), hex.EncodeToString(b), base64.RawStdEncoding.EncodeToString(b[:30]), strings.Trim(fmt.Sprint(b), "[]"))
	}
	return secrets
}

func alterUsers(c *harness.Cluster, ctx context.Context, req *kmsg.AlterUserSCRAMCredentialsRequest) {
	c.T.Helper()
	resp, err := harness.Ask[*kmsg.AlterUserSCRAMCredentialsResponse](ctx, clientAs(c, c.T, "admin"), c.Node(1), req)
	if err != nil || resp.Results[0].ErrorCode != 0 {
		c.T.Fatalf("alter users: %+v, %v", resp, err)
	}
}

// namesDirectUser gives one broker a user of its own. That is a problem until the cluster has it.
func namesDirectUser(c *harness.Cluster, ctx context.Context) {
	c.T.Helper()
	carol := harness.SetUser("carol", harness.SCRAMSHA512, 4096)
	if _, err := harness.RawCall[*kmsg.AlterUserSCRAMCredentialsResponse](ctx, c.Node(3).Broker.Addr(), carol); err != nil {
		c.T.Fatal(err)
	}
	harness.WaitFor(c.T, "status to name carol", time.Minute, func(ctx context.Context) error {
		s, err := c.Node(1).Status(ctx)
		if err == nil && (s.Healthy || !mentions(s.Problems(), `"carol"`)) {
			err = fmt.Errorf("healthy %t, problems %q", s.Healthy, s.Problems())
		}
		return err
	})
	alterUsers(c, ctx, carol)
	c.WaitHealthy()
}

func mentions(lines []string, part string) bool {
	return slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, part) })
}

// snapshotCatalog writes until every node has a snapshot that names the user bob.
func snapshotCatalog(c *harness.Cluster, ctx context.Context) {
	c.T.Helper()
	admin, value := clientAs(c, c.T, "admin"), make([]byte, 300<<10)
	if err := createEachAs(ctx, admin, 6, "filler"); err != nil {
		c.T.Fatal(err)
	}
	harness.WaitFor(c.T, "snapshots of the catalog", time.Minute, func(ctx context.Context) error {
		for p := range int32(6) {
			rand.Read(value)
			if err := admin.ProduceSync(ctx, &kgo.Record{Topic: "filler", Partition: p, Value: value}).FirstErr(); err != nil {
				return err
			}
		}
		for _, n := range c.Nodes {
			files, _ := filepath.Glob(filepath.Join(n.DataDir(), "raft", "group-0", "snapshots", "*", "state.bin"))
			if !slices.ContainsFunc(files, func(name string) bool {
				b, err := os.ReadFile(name)
				return err == nil && bytes.Contains(b, []byte("bob"))
			}) {
				return fmt.Errorf("none of %q names bob", files)
			}
		}
		return nil
	})
}

// bundleOf returns the unpacked archive of lockstep bundle.
func bundleOf(c *harness.Cluster, ctx context.Context) []byte {
	c.T.Helper()
	name := filepath.Join(c.T.TempDir(), "bundle.tar.gz")
	if _, err := c.Node(1).CLI(ctx, "bundle", "--out", name, "--config", c.Node(1).ConfFile()); err != nil {
		c.T.Fatal(err)
	}
	packed, err := os.ReadFile(name)
	if err != nil {
		c.T.Fatal(err)
	}
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		c.T.Fatal(err)
	}
	all, err := io.ReadAll(r)
	if err != nil || !bytes.Contains(all, []byte("goroutine")) {
		c.T.Fatalf("a bundle of %d bytes: %v", len(all), err)
	}
	return all
}

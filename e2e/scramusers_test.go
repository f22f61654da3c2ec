//go:build e2e

package e2e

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
)

// TestSCRAMUsers adds, changes, lists and deletes users with kafka-configs, each
// time through another node. Every broker lets them in, also one that was
// refilled. A user that only one broker has is named. No node writes a salted
// password or the key where others could read it.
func TestSCRAMUsers(t *testing.T) {
	ports, keyFile := map[int]int{}, keyFileSetting(t)
	c := newClusterWith(t, clusterOpts{
		settings: func(n *node) []string {
			ports[n.id] = freePort(t)
			return []string{keyFile, "broker.client_server=" + loopback(ports[n.id]), "log.level=trace", "raft.snapshot_bytes=1MiB"}
		},
		prepare: func(_ *testing.T, n *node) {
			secure(n.broker, ports[n.id])
			n.broker.settings = append(n.broker.settings, "listener.name.clients.sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
				"listener.name.clients.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;")
		},
	})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()

	c.configUsers(ctx, 1, "--alter", "--entity-name", "alice", "--add-config", "SCRAM-SHA-512=[password=first]")
	c.letsIn("alice", "first", true)
	c.configUsers(ctx, 2, "--alter", "--entity-name", "alice", "--add-config", "SCRAM-SHA-512=[iterations=5000,password=second]")
	c.letsIn("alice", "second", true)
	c.letsIn("alice", "first", false)
	secrets := c.addKnownUser(ctx, "bob", "bobs-password")
	if out := c.configUsers(ctx, 3, "--describe"); !strings.Contains(out, "'alice' are SCRAM-SHA-512=iterations=5000") || !strings.Contains(out, "'bob'") {
		t.Errorf("kafka-configs lists:\n%s", out)
	}
	c.configUsers(ctx, 3, "--alter", "--entity-name", "alice", "--delete-config", "SCRAM-SHA-512")
	c.letsIn("alice", "second", false)
	for _, n := range c.nodes {
		secretsAbsent(t, n, secrets...) // while the log has the entries
	}

	c.wipeBrokerOf(ctx, c.node(2))
	c.letsIn("bob", "bobs-password", true)
	c.letsIn("alice", "second", false)
	c.waitHealthy()
	c.namesDirectUser(ctx)

	c.snapshotCatalog(ctx)
	for _, n := range c.nodes {
		secretsAbsent(t, n, secrets...)
	}
	bundled := c.bundle(ctx)
	for _, s := range secrets {
		if bytes.Contains(bundled, []byte(s)) {
			t.Errorf("the bundle holds the secret %q", s)
		}
	}
}

// configUsers runs kafka-configs as a super user.
func (c *cluster) configUsers(ctx context.Context, via int, args ...string) string {
	c.t.Helper()
	login := idempotentConfig(c.t, c.dir, "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN",
		`sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin";`)
	out, err := kafka(c.t).tool(ctx, c.dir, "kafka.admin.ConfigCommand",
		append([]string{"--bootstrap-server", c.node(via).kafkaAddr(), "--command-config", login, "--entity-type", "users"}, args...)...)
	if err != nil {
		c.t.Fatal(err)
	}
	return out
}

// letsIn waits until a login succeeds at every node, or is refused at every node.
func (c *cluster) letsIn(user, password string, want bool) {
	c.t.Helper()
	waitFor(c.t, fmt.Sprintf("the login of %s with %s to be %t", user, password, want), time.Minute, func(ctx context.Context) error {
		for _, n := range c.nodes {
			nc, err := (&net.Dialer{}).DialContext(ctx, "tcp", n.kafkaAddr())
			if err != nil {
				return err
			}
			_, err = saslOn(ctx, nc, scram.Auth{User: user, Pass: password}.AsSha512Mechanism(), 1)
			nc.Close()
			if want && err != nil || !want && !errors.Is(err, kerr.SaslAuthenticationFailed) {
				return fmt.Errorf("node %d answers %w", n.id, err)
			}
		}
		return nil
	})
}

// addKnownUser salts a password itself, and returns what no node may write, in each usual notation.
func (c *cluster) addKnownUser(ctx context.Context, user, password string) (secrets []string) {
	c.t.Helper()
	req := setUser(user, scramSHA512, 4096)
	salted, err := pbkdf2.Key(sha512.New, password, req.Upsertions[0].Salt, 4096, sha512.Size)
	key, malformed := hex.DecodeString(sealingKey)
	if err = errors.Join(err, malformed); err != nil {
		c.t.Fatal(err)
	}
	req.Upsertions[0].SaltedPassword = salted
	c.alterUsers(ctx, req)
	c.letsIn(user, password, true)
	for _, b := range [][]byte{salted, key} {
		secrets = append(secrets, string(b), hex.EncodeToString(b), base64.RawStdEncoding.EncodeToString(b[:30]), strings.Trim(fmt.Sprint(b), "[]"))
	}
	return secrets
}

func (c *cluster) alterUsers(ctx context.Context, req *kmsg.AlterUserSCRAMCredentialsRequest) {
	c.t.Helper()
	resp, err := ask[*kmsg.AlterUserSCRAMCredentialsResponse](ctx, c.as(c.t, "admin"), c.node(1), req)
	if err != nil || resp.Results[0].ErrorCode != 0 {
		c.t.Fatalf("alter users: %+v, %v", resp, err)
	}
}

// namesDirectUser gives one broker a user of its own. That is a problem until the cluster has it.
func (c *cluster) namesDirectUser(ctx context.Context) {
	c.t.Helper()
	carol := setUser("carol", scramSHA512, 4096)
	if _, err := rawCall[*kmsg.AlterUserSCRAMCredentialsResponse](ctx, c.node(3).broker.addr(), carol); err != nil {
		c.t.Fatal(err)
	}
	waitFor(c.t, "status to name carol", time.Minute, func(ctx context.Context) error {
		s, err := c.node(1).status(ctx)
		if err == nil && (s.Healthy || !mentions(s.Problems, `"carol"`)) {
			err = fmt.Errorf("healthy %t, problems %q", s.Healthy, s.Problems)
		}
		return err
	})
	c.alterUsers(ctx, carol)
	c.waitHealthy()
}

func mentions(lines []string, part string) bool {
	return slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, part) })
}

// snapshotCatalog writes until every node has a snapshot that names the user bob.
func (c *cluster) snapshotCatalog(ctx context.Context) {
	c.t.Helper()
	admin, value := c.as(c.t, "admin"), make([]byte, 300<<10)
	if err := createEachAs(ctx, admin, 6, "filler"); err != nil {
		c.t.Fatal(err)
	}
	waitFor(c.t, "snapshots of the catalog", time.Minute, func(ctx context.Context) error {
		for p := range int32(6) {
			rand.Read(value)
			if err := admin.ProduceSync(ctx, &kgo.Record{Topic: "filler", Partition: p, Value: value}).FirstErr(); err != nil {
				return err
			}
		}
		for _, n := range c.nodes {
			files, _ := filepath.Glob(filepath.Join(n.dataDir(), "raft", "group-0", "snapshots", "*", "state.bin"))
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

// bundle returns the unpacked archive of lockstep bundle.
func (c *cluster) bundle(ctx context.Context) []byte {
	c.t.Helper()
	name := filepath.Join(c.t.TempDir(), "bundle.tar.gz")
	if _, err := c.node(1).cli(ctx, "bundle", "--out", name, "--config", c.node(1).confFile()); err != nil {
		c.t.Fatal(err)
	}
	packed, err := os.ReadFile(name)
	if err != nil {
		c.t.Fatal(err)
	}
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		c.t.Fatal(err)
	}
	all, err := io.ReadAll(r)
	if err != nil || !bytes.Contains(all, []byte("goroutine")) {
		c.t.Fatalf("a bundle of %d bytes: %v", len(all), err)
	}
	return all
}

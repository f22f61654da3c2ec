package raftnode

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/internal/testkit/testcert"
)

// A node that its peers refuse looks cut off, although they run and may have a majority. Its operator is likely to try a recovery.
func TestRecoverRefusesBesideAPeerThatRefusesIt(t *testing.T) {
	t.Parallel()
	for reason, change := range map[string]func(*testing.T, *Config){
		"unknown authority": func(t *testing.T, cfg *Config) { useCA(t, cfg, testcert.NewCA(t, "renewed")) },
		"it has no TLS":     func(_ *testing.T, cfg *Config) { cfg.TLS = nil },
	} {
		t.Run(reason, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ca := testcert.NewCA(t, "first")
				c := newTestCluster(t, 3, func(cfg *Config) { useCA(t, cfg, ca) })
				c.start(1, 2, 3)
				c.waitReady()
				survivor := c.config(1)
				c.stop(1, 2, 3)
				c.edit = func(cfg *Config) { change(t, cfg) }
				c.start(2, 3)

				refusedFor := func(peer int32) {
					_, err := c.newNode(survivor).Recover(withoutGaps)
					named := fmt.Sprintf("node %d may run at %s", peer, c.peers[peer])
					if err == nil || !strings.Contains(err.Error(), named) || !strings.Contains(err.Error(), reason) {
						t.Fatalf("want a refusal with %q and %q, got %v", named, reason, err)
					}
				}
				refusedFor(2)
				c.stop(2)
				refusedFor(3)

				survivor.Peers[3] = "unused:7400" // as the message says for an address that another machine has taken
				recovered, err := c.newNode(survivor).Recover(withoutGaps)
				if err != nil || recovered.Number != 1 {
					t.Fatalf("without a reachable peer: %+v, %v; want the first recovery", recovered, err)
				}
			})
		})
	}
}

func TestRecoverRefusesACopyWithAnotherCABesideItsOriginal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ca := testcert.NewCA(t, "original")
		c := newTestCluster(t, 1, func(cfg *Config) { useCA(t, cfg, ca) })
		c.start(1)
		c.waitReady()
		backup := c.backUp(1)
		useCA(t, &backup, testcert.NewCA(t, "copy"))

		if _, err := c.newNode(backup).Recover(withoutGaps); err == nil || !strings.Contains(err.Error(), "nodes [1] of this cluster respond") {
			t.Fatalf("want a refusal, got %v", err)
		}
	})
}

// useCA gives a node a certificate of the CA, and lets it trust only that CA.
func useCA(t *testing.T, cfg *Config, ca *testcert.Cert) {
	own := ca.Issue(t, fmt.Sprint("lockstep-node-", cfg.NodeID))
	files := &tls.Config{Certificates: []tls.Certificate{own.Certificate}, RootCAs: ca.Pool(), ClientCAs: ca.Pool(),
		ClientAuth: tls.RequireAndVerifyClientCert}
	cfg.TLS = func() *tls.Config { return files }
}

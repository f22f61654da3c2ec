package main

import (
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"lockstep/configs"
	"lockstep/internal/testkit/testcert"
)

func TestMissingKeyForbidsARestart(t *testing.T) {
	ca := testcert.NewCA(t, "ca")
	c := startConfigured(t, 3, func(cfg *configs.Config) {
		own := ca.Issue(t, "node", func(c *x509.Certificate) { c.DNSNames = []string{fmt.Sprint("lockstep-node-", cfg.Node.ID)} })
		cfg.Raft.TLS = configs.TLS{CertFile: own.CertFile, KeyFile: own.KeyFile, CAFile: ca.CertFile}
	})
	c.awaitHealthy()

	aside := map[int32]string{2: filepath.Join(t.TempDir(), "key"), 3: filepath.Join(t.TempDir(), "key")}
	for id := range aside {
		c.must(os.Rename(c.nodes[id].cfg.Raft.TLS.KeyFile, aside[id]))
	}
	c.awaitOutput(1, statusCommand, []string{"--wait", "1ms"}, exitFailed,
		`node 2: it could not come back after a restart: raft.tls`, `node 3: it could not come back`, `next: +restore or replace that file`)
	for id := range aside {
		c.prints(id, statusCommand, []string{"--ready", "--strict"}, exitFailed, `\[-\]restart failed`)
		c.awaitOutput(id, statusCommand, []string{"--ready"}, 0)
	}
	c.awaitOutput(1, statusCommand, []string{"--ready", "--strict"}, 0, `\[\+\]restart ok`)
	c.awaitOutput(1, drainCommand, []string{"2", "--wait", "100ms"}, exitFailed, `could not come back.*do not stop it yet`)

	for id := range aside {
		c.must(os.Rename(aside[id], c.nodes[id].cfg.Raft.TLS.KeyFile))
	}
	c.awaitHealthy()
	c.prints(1, drainCommand, []string{"2"}, 0)
}

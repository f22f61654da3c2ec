//go:build e2e

package auth

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"lockstep/e2e/harness"
)

// doctor gives the doctor the properties of the Java clients, as they are and with mistakes.
func (s *scramCluster) doctor(ctx context.Context) {
	t := s.t
	first := s.c.Node(1)
	harness.Says(t, first.Findings(ctx, t, 0), "unknown", "not checked: the listener SASL_SSL")

	good := strings.Join(s.javaSettings(), "\r\n")
	file := filepath.Join(s.dir, "application.properties")
	for _, tt := range []struct {
		properties     string
		exit           int
		severity, says string
	}{
		{good, 0, "ok", " accepts the login"},
		{strings.ReplaceAll(good, s.secret("writer"), s.secret("own")), 1, "error", ": the login was refused: wrong user or password"},
		{good + "\nsasl.mechanism=PLAIN", 1, "error", ": the login was refused: PLAIN is not enabled"},
		{strings.ReplaceAll(good, "ssl.truststore", "#"), 1, "error", ": the TLS handshake failed"},
	} {
		harness.WriteSecret(t, file, []byte(tt.properties))
		found := first.Findings(ctx, t, tt.exit, "--command-config", file)

		for _, n := range s.c.Nodes {
			harness.Says(t, found, tt.severity, "SASL_SSL://"+n.KafkaAddr()+tt.says)
		}
		for _, secret := range s.secrets {
			if strings.Contains(fmt.Sprint(found), secret) {
				t.Errorf("the doctor prints a password: %v", found)
			}
		}
	}
}

// doctorAsApplication requires that the file from before the move reaches both nodes.
func (m *securedMove) doctorAsApplication(config, clientFile string) {
	m.t.Helper()
	out := m.doctor("--config", config, "--command-config", clientFile)

	reached := regexp.MustCompile(`(?m)^ok +as an application +node \d+ at \w*SSL://`)
	if n := len(reached.FindAllString(out, -1)); n != 2 {
		m.t.Errorf("the doctor reaches %d nodes over TLS, want 2", n)
	}
}

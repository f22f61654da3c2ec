package setup

import (
	"strings"
	"testing"

	"lockstep/internal/ops/kafkaconf"
)

func TestPrintedLinesHaveNoSecret(t *testing.T) {
	for _, key := range []string{"ssl.key.password", "ssl.keystore.key", "listener.name.a.plain.sasl.jaas.config",
		"sasl.oauthbearer.assertion.private.key.passphrase", "config.providers.vault.param.token", "delegation.token.secret.key"} {
		lines := kafkaconf.Properties{key: "hunter2"}
		if printed := strings.Join(formatLines(lines, true), "\n"); strings.Contains(printed, "hunter2") {
			t.Errorf("printed: %s", printed)
		}
		if written := strings.Join(formatLines(lines, false), "\n"); !strings.Contains(written, "hunter2") {
			t.Errorf("%s is not written to the file", key)
		}
	}
}

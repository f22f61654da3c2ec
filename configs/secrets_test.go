package configs

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// publicText are the settings with free text that anybody may see.
var publicText = strings.Fields(`node.rack cluster.id data_dir listeners advertised_listeners listener_security_protocol_map
	allowed_clients broker.bootstrap_server broker.client_server broker.listeners broker.client_certificates.server
	broker.sasl.username broker.log_dirs broker.given_up raft.listen raft.advertise raft.peers raft.founders
	backup.to backup.exclude backup.s3.endpoint backup.s3.region admin.listen bootstrap_name floating.addresses floating.socket`)

func TestNoSettingHoldsASecret(t *testing.T) {
	for path, l := range knownKeys().byPath {
		field := l.in(&Config{})
		if field.CanInt() || field.Kind() == reflect.Bool || choices[path] != nil {
			continue
		}

		if !maybeSecret(path, "hunter2") && !slices.Contains(publicText, path) {
			t.Errorf("lockstep config would print %s: keep a secret in a file and end the key in _file, or add the key to publicText", path)
		}
	}
}

// allShown returns everything that can be printed of a configuration.
func allShown(file string, sets ...string) string {
	e, err := LoadEffective(file, sets, nil)
	return fmt.Sprint(e.Settings(), err, e.Config.ValidateBackup())
}

func TestMisplacedSecretsAreHidden(t *testing.T) {
	inAddresses := []string{"me:hunter2@h", "1=me:hunter2@h:1", "A://hunter2@h:1", `s3://me:a "b/hunter2@h`, "https://h/?signature=hunter2"}
	forFiles := []string{"hunter2", "/x9+/hunter2=", "-----BEGIN PRIVATE KEY-----\nhunter2\n", "hunter2\ufffd"}
	file := write(t, minimal+"backup: {to: s3://acme, key_file: none}\n")

	for _, path := range append([]string{"raft.groups", "log.level"}, publicText...) {
		for _, value := range inAddresses {
			if shown := allShown(file, path+"="+value); strings.Contains(shown, "hunter2") {
				t.Errorf("%s=%s shows: %s", path, value, shown)
			}
		}
	}

	for _, path := range knownKeys().paths {
		if !namesFile(path) {
			continue
		}
		for _, value := range forFiles {
			if shown := allShown(file, "data_dir=.", path+"="+value); strings.Contains(shown, "hunter2") {
				t.Errorf("%s=%s shows: %s", path, value, shown)
			}
		}
	}
}

func TestMistypedSecretsAreHidden(t *testing.T) {
	for _, line := range []string{"password: hunter2", "password: *hunter2", "password=hunter2", "admin: {token:hunter2}", "admin: {token=hunter2}"} {
		if shown := allShown(write(t, minimal+line)); strings.Contains(shown, "hunter2") {
			t.Errorf("%s shows: %s", line, shown)
		}
	}

	for _, set := range []string{"admin.token=hunter2", "admin.token:hunter2", "admin.token hunter2=="} {
		if shown := allShown("node1.yaml", set); strings.Contains(shown, "hunter2") {
			t.Errorf("--set %s shows: %s", set, shown)
		}
	}
}

func TestOrdinaryValuesAreShown(t *testing.T) {
	for path, value := range map[string]string{
		"admin.token_file":     "/k8s-secrets/misspelt",
		"scram.key_file":       "reference.yaml",
		"ssl.cert_file":        "tls/node.pem",
		"backup.key_file":      NoKey,
		"backup.s3.endpoint":   "https://s3.example:9000",
		"broker.sasl.username": "lockstep@example.org",
		"data_dir":             "/var/lib/lockstep@1",
	} {
		if maybeSecret(path, value) {
			t.Errorf("%s=%s is hidden", path, value)
		}
	}
}

//go:build e2e

package e2e

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lockstep/e2e/harness"
	"lockstep/internal/adopt/brokersettings"
)

// olderKafka is the last release with the settings of Kafka 3.
const olderKafka = "3.9.1"

// onlyKafka2 are the settings of Kafka 2.5 to 2.8 that 3.0 has dropped.
var onlyKafka2 = []string{"advertised.host.name", "advertised.port", "host.name", "port", "quota.consumer.default", "quota.producer.default", "zookeeper.sync.time.ms"}

// TestSettingsTableIsKafkas holds the table of lockstep init to the settings that real brokers know.
// A new release of Kafka fails here until somebody has judged its new settings.
func TestSettingsTableIsKafkas(t *testing.T) {
	dist := harness.Kafka(t)
	cache := filepath.Dir(dist.Libs)
	older := &harness.KafkaDist{Version: olderKafka, Libs: filepath.Join(cache, "libs-of-"+olderKafka)}
	unlock, err := harness.LockFile(older.Libs + ".lock")
	if err != nil {
		t.Fatal(err)
	}
	defer unlock()
	if err := older.FetchJars("testdata/pom.xml"); err != nil {
		t.Fatal(err)
	}
	table := brokersettings.Names()
	known := []string{"super.users", "allow.everyone.if.no.acl.found"} // the authorizer reads these itself
	known = append(known, onlyKafka2...)
	for _, d := range []*harness.KafkaDist{harness.KafkaRelease(t, harness.NewestKafka), dist, older} {
		var messages strings.Builder
		cmd := exec.CommandContext(t.Context(), dist.Java, "-XX:TieredStopAtLevel=1", "-cp", d.Libs+"/*", "testdata/BrokerSettings.java")
		cmd.Stderr = &messages
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("list the settings of Kafka %s: %v\n%s", d.Version, err, &messages)
		}
		names := strings.Fields(string(out))
		t.Logf("Kafka %s has %d settings", d.Version, len(names))
		for _, name := range names {
			if !slices.Contains(table, name) {
				t.Errorf("Kafka %s has %s, and the table does not", d.Version, name)
			}
		}
		known = append(known, names...)
	}
	for _, name := range table {
		// With E2E_KAFKA another release stands in for one of the table's three.
		if !slices.Contains(known, name) && harness.EnvOr("E2E_KAFKA", "") == "" {
			t.Errorf("the table has %s, and no release does", name)
		}
	}
}

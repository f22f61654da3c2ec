//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/kafkawire"
	"lockstep/proxy/topicsettings"
)

const judgedFile = "testdata/judged.txt"

// TestKafkaHasNothingUnknown lists the APIs, versions, features and configs that a real broker has, and that are neither in the
// code's tables nor in judgedFile.
//
// Environment: E2E_KAFKA, by default the newest tested release.
func TestKafkaHasNothingUnknown(t *testing.T) {
	release := harness.EnvOr("E2E_KAFKA", harness.NewestKafka)
	b := harness.MakeBroker(t, harness.RunDir(t), 1)
	b.Dist = harness.KafkaRelease(t, release)
	harness.StartBrokers(t, b)
	if err := harness.CreateLocalTopic(t.Context(), b.Addr(), "any", 1); err != nil {
		t.Fatal(err)
	}

	found := slices.Concat(unservedAPIs(t, b), unknownConfigs(t, b))
	judged := readJudged(t)
	for _, item := range found {
		if !slices.Contains(judged, item) {
			t.Errorf("unknown in Kafka %s: %s", release, item)
		}
	}
	for _, item := range judged {
		if release == harness.NewestKafka && !slices.Contains(found, item) {
			t.Errorf("remove from %s: %s", judgedFile, item)
		}
	}

	admin := broker.NewAdmin(broker.Config{BootstrapServer: b.Addr()})
	defer admin.Close()
	if newer, err := admin.IsNewerThanTested(t.Context()); newer || err != nil {
		t.Errorf("the doctor takes Kafka %s for newer than %s (%v)", release, broker.NewestTested, err)
	}
}

func readJudged(t *testing.T) []string {
	text, err := os.ReadFile(judgedFile)
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool { return line == "" || line[0] == '#' })
}

// unservedAPIs also returns each feature, because a new level may change what an old request does.
func unservedAPIs(t *testing.T, b *harness.Broker) (found []string) {
	offered, err := harness.RawCall[*kmsg.ApiVersionsResponse](t.Context(), b.Addr(), harness.APIVersionsRequest(4))
	if err != nil || offered.ErrorCode != 0 {
		t.Fatalf("ApiVersions: %+v, %v", offered, err)
	}

	for _, api := range offered.ApiKeys {
		if served, has := kafkawire.Lookup(api.ApiKey); !has || api.MaxVersion > served.Max {
			found = append(found, fmt.Sprintf("API %d %s up to version %d", api.ApiKey, kmsg.NameForKey(api.ApiKey), api.MaxVersion))
		}
	}
	for _, f := range offered.SupportedFeatures {
		found = append(found, fmt.Sprintf("feature %s up to level %d", f.Name, f.MaxVersion))
	}
	return found
}

func unknownConfigs(t *testing.T, b *harness.Broker) (found []string) {
	for _, of := range []struct {
		what, name string
		kind       kmsg.ConfigResourceType
		known      func(string) bool
	}{
		{"broker", "1", kmsg.ConfigResourceTypeBroker, func(name string) bool { return brokersettings.TreatmentOf(name, nil) != brokersettings.Unknown }},
		{"topic", "any", kmsg.ConfigResourceTypeTopic, topicsettings.Known},
		{"group", "any", kmsg.ConfigResourceTypeGroupConfig, func(name string) bool { return groupconfig.Type(name) != 0 }},
	} {
		for _, config := range configsAt(t, b.Addr(), of.kind, of.name) {
			if !of.known(config.Name) {
				found = append(found, of.what+" config "+config.Name)
			}
		}
	}

	slices.Sort(found)
	return found
}

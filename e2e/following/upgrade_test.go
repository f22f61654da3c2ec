//go:build e2e

package following

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestFollowerIsUpgraded replaces the broker's release, and then raises its features.
func TestFollowerIsUpgraded(t *testing.T) {
	s := newScene(t, oldestKRaft, harness.RunDir(t))
	s.begin()
	orders := s.create("orders", 1)
	s.writeAt(orders, 0)

	s.broker.Stop(t)
	s.broker.Dist = harness.KafkaRelease(t, harness.NewestKafka)
	s.startBroker()
	s.writeAt(orders, 1)
	s.succeed("raise the metadata version", s.raise("metadata.version"))
	s.writeAt(orders, 2)

	// The leader has registered with the old controller, which did not know this feature.
	const newFeature = "group.version"
	if s.raise(newFeature) == 0 {
		t.Errorf("%s was raised although the leader's registration lacks it", newFeature)
	}
	_, err := s.register()
	s.must(err)
	for _, feature := range []string{newFeature, "eligible.leader.replicas.version"} {
		s.succeed("raise "+feature, s.raise(feature))
	}

	s.writeAt(orders, 3)
	s.stopLeader()
	s.awaitAlone(orders, 0, 1, 2, 3)
}

// raise asks for the highest level of a feature, and returns the error code.
func (s *scene) raise(feature string) int16 {
	s.t.Helper()
	supported := s.ask[*kmsg.ApiVersionsResponse](harness.APIVersionsRequest(4)).SupportedFeatures
	i := slices.IndexFunc(supported, func(f kmsg.ApiVersionsResponseSupportedFeature) bool { return f.Name == feature })
	if i < 0 {
		s.t.Fatalf("the broker does not know %s", feature)
	}

	const upgrade = 1
	update := kmsg.UpdateFeaturesRequestFeatureUpdate{Feature: feature, MaxVersionLevel: supported[i].MaxVersion, UpgradeType: upgrade}
	req := &kmsg.UpdateFeaturesRequest{Version: 2, TimeoutMillis: 30_000, FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{update}}
	return s.ask[*kmsg.UpdateFeaturesResponse](req).ErrorCode
}

package server

import (
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
)

// The doctor compares a broker's features with kafkawire.ServedFeatures.
func TestServedFeaturesAreFinalized(t *testing.T) {
	f := newFixture(t, nil)
	f.cluster.update(func(v *proxy.View) { v.MetadataVersion, v.SecondProtocol = 0, true })

	req := &kmsg.ApiVersionsRequest{ClientSoftwareName: "test", ClientSoftwareVersion: "1"}
	got := make(map[string]int16)
	for _, feature := range do[*kmsg.ApiVersionsResponse](f.dial(), 4, req).FinalizedFeatures {
		got[feature.Name] = feature.MaxVersionLevel
	}
	if want := kafkawire.ServedFeatures(); !maps.Equal(got, want) {
		t.Errorf("finalized %v, want %v", got, want)
	}
}

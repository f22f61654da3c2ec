package broker

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

func TestNewerThanTested(t *testing.T) {
	with := func(key, version int16) *kversion.Versions {
		v := newestVersions()
		v.SetMaxKeyVersion(key, version)
		return v
	}

	for name, c := range map[string]struct {
		versions *kversion.Versions
		metadata int16
		newer    bool
	}{
		"with ZooKeeper":         {kversion.V2_8_0(), 0, false},
		"the newest":             {newestVersions(), newestMetadataVersion, false},
		"a vendor's API":         {with(10000, 0), 0, false},
		"a new API":              {with(newestAPI+1, 0), 0, true},
		"a new version":          {with(int16(kmsg.Produce), 99), 0, true},
		"a new metadata.version": {newestVersions(), newestMetadataVersion + 1, true},
	} {
		offered := kmsg.ApiVersionsResponse{SupportedFeatures: []kmsg.ApiVersionsResponseSupportedFeature{{Name: "metadata.version", MaxVersion: c.metadata}}}
		c.versions.EachMaxKeyVersion(func(key, version int16) {
			offered.ApiKeys = append(offered.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MaxVersion: version})
		})

		if got := newerThanTested(&offered); got != c.newer {
			t.Errorf("%s: newer is %t", name, got)
		}
	}
}

func TestDecompressedLimitIsLiftedWhereItExists(t *testing.T) {
	for _, value := range []string{"", "1000", decompressedLimit.values[0]} {
		settings := permissiveFor(map[string]string{decompressedLimit.name: value})
		lifted := slices.ContainsFunc(settings, func(s setting) bool { return s.name == decompressedLimit.name })
		if lifted != (value != "") {
			t.Errorf("the broker has %q, and its topics get %v", value, settings)
		}
	}
}

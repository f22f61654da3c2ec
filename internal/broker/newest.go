package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// The newest release of Apache Kafka that is tested. TestKafkaHasNothingUnknown of e2e holds these to a real broker.
const (
	NewestTested          = "4.4"
	newestAPI             = int16(kmsg.UnregisterController)
	newestMetadataVersion = 33
)

var newestVersions = kversion.V4_4_0

// firstVendorAPI is above the keys that Apache Kafka will use, and below those that vendors have added.
const firstVendorAPI = 500

// IsNewerThanTested reports whether the broker has an API, a version or a metadata.version that NewestTested lacks. No request
// returns a broker's release.
func (a *Admin) IsNewerThanTested(ctx context.Context) (bool, error) {
	offered, err := a.Offered(ctx)
	if err != nil {
		return false, err
	}
	return newerThanTested(offered), nil
}

func newerThanTested(offered *kmsg.ApiVersionsResponse) bool {
	for _, f := range offered.SupportedFeatures {
		if f.Name == "metadata.version" && f.MaxVersion > newestMetadataVersion {
			return true
		}
	}

	tested := newestVersions()
	return slices.ContainsFunc(offered.ApiKeys, func(api kmsg.ApiVersionsResponseApiKey) bool {
		if version, has := tested.LookupMaxKeyVersion(api.ApiKey); has {
			return api.MaxVersion > version
		}
		return api.ApiKey > newestAPI && api.ApiKey < firstVendorAPI
	})
}

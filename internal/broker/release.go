package broker

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// OldKafkaError says that a broker is a release of Apache Kafka before 2.5. Those forget a producer
// whose records were deleted and then refuse its next batch (KIP-360), which would stop the applier.
type OldKafkaError struct{ Release string }

func (e *OldKafkaError) Error() string {
	return fmt.Sprintf("the broker is Kafka %s, and Lockstep needs 2.5 or later", e.Release)
}

// Next returns the advice for the operator.
func (e *OldKafkaError) Next() string {
	return "upgrade it in place first: every release up to 3.9 reads its files and its ZooKeeper"
}

var oldReleases = []struct {
	name     string
	versions func() *kversion.Versions
}{
	{"2.4", kversion.V2_4_0}, {"2.3", kversion.V2_3_0}, {"2.2", kversion.V2_2_0}, {"2.1", kversion.V2_1_0}, {"2.0", kversion.V2_0_0},
	{"1.1", kversion.V1_1_0}, {"1.0", kversion.V1_0_0}, {"0.11", kversion.V0_11_0},
	{"0.10.2", kversion.V0_10_2}, {"0.10.1", kversion.V0_10_1}, {"0.10.0", kversion.V0_10_0},
}

// fingerprintAPIs are the APIs whose newest versions together identify a release. Other implementations may offer versions as
// low as an old Kafka's, but never the identical set, including the controller's APIs.
var fingerprintAPIs = []kmsg.Key{kmsg.Produce, kmsg.Fetch, kmsg.ListOffsets, kmsg.Metadata, kmsg.LeaderAndISR, kmsg.UpdateMetadata,
	kmsg.OffsetFetch, kmsg.JoinGroup, kmsg.InitProducerID}

// CheckRelease returns an *OldKafkaError for a Kafka that is too old, and nil for every other broker that responds.
func (a *Admin) CheckRelease(ctx context.Context) error {
	offered, err := a.Offered(ctx)
	if err != nil {
		return err
	}
	has := kversion.FromApiVersionsResponse(offered)
	for _, r := range oldReleases {
		its := r.versions()
		if !slices.ContainsFunc(fingerprintAPIs, func(key kmsg.Key) bool {
			got, _ := has.LookupMaxKeyVersion(int16(key))
			want, _ := its.LookupMaxKeyVersion(int16(key))
			return got != want
		}) {
			return &OldKafkaError{r.name}
		}
	}
	return nil
}

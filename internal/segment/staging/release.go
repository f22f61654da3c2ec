package staging

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// fingerprint has the newest versions of fingerprintAPIs; -1 if the API is not offered. No request returns a broker's release.
type fingerprint [len(fingerprintAPIs)]int16

// Only a broker with ZooKeeper offers LeaderAndIsr, and only one without it DescribeQuorum.
var fingerprintAPIs = [...]kmsg.Key{kmsg.LeaderAndISR, kmsg.DescribeQuorum, kmsg.Produce, kmsg.Fetch, kmsg.ListOffsets,
	kmsg.Metadata, kmsg.ApiVersions, kmsg.TxnOffsetCommit, kmsg.DescribeLogDirs}

// testedReleases are those on which TestReleases of e2e/segmentfiles passes. Add a release there first.
var testedReleases = map[fingerprint]string{
	{-1, 2, 11, 17, 9, 12, 4, 4, 4}:  "3.9",
	{-1, 2, 12, 17, 10, 13, 4, 5, 4}: "4.0",
	{-1, 2, 13, 18, 10, 13, 4, 5, 4}: "4.1",
	{-1, 2, 13, 18, 11, 13, 4, 5, 4}: "4.2",
	{-1, 2, 13, 18, 11, 13, 4, 5, 5}: "4.3",
	{-1, 2, 13, 18, 11, 13, 5, 6, 5}: "4.4",
}

// lastAPI is the highest key of those releases. A broker with a higher one is newer, or a vendor's own.
const lastAPI = int16(kmsg.UnregisterController)

// TestedRelease returns the release of a broker that offers these APIs, or "" if it gets no segment files.
func TestedRelease(offered []kmsg.ApiVersionsResponseApiKey) string {
	var its fingerprint
	for i := range its {
		its[i] = -1
	}

	for _, api := range offered {
		if api.ApiKey > lastAPI {
			return ""
		}
		i := slices.Index(fingerprintAPIs[:], kmsg.Key(api.ApiKey))
		if i >= 0 {
			its[i] = api.MaxVersion
		}
	}
	return testedReleases[its]
}

// checkRelease asks the broker every time, because it may have been exchanged a moment ago.
func (a *Area) checkRelease(ctx context.Context) (string, error) {
	offered, err := a.cfg.Broker.ApiVersions(ctx)
	if err != nil {
		return "", err
	}

	release := TestedRelease(offered)
	if release == "" {
		return "", failure("segment files are tested only with Apache Kafka 3.9 to 4.4 in KRaft mode, and the broker is another kind or release")
	}
	return release, nil
}

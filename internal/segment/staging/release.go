package staging

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// fingerprint is the highest version of each of fingerprintAPIs, or -1. It identifies a release, which no Kafka request reports.
type fingerprint [len(fingerprintAPIs)]int16

// Only a broker with ZooKeeper offers LeaderAndIsr, and only a KRaft broker offers DescribeQuorum.
var fingerprintAPIs = [...]kmsg.Key{kmsg.LeaderAndISR, kmsg.DescribeQuorum, kmsg.Produce, kmsg.Fetch, kmsg.ListOffsets,
	kmsg.Metadata, kmsg.ApiVersions, kmsg.TxnOffsetCommit, kmsg.DescribeLogDirs}

// testedReleases are the releases on which TestReleases in e2e/segmentfiles passes. Add a new release to that test first.
var testedReleases = map[fingerprint]string{
	{-1, 2, 11, 17, 9, 12, 4, 4, 4}:  "3.9",
	{-1, 2, 12, 17, 10, 13, 4, 5, 4}: "4.0",
	{-1, 2, 13, 18, 10, 13, 4, 5, 4}: "4.1",
	{-1, 2, 13, 18, 11, 13, 4, 5, 4}: "4.2",
	{-1, 2, 13, 18, 11, 13, 4, 5, 5}: "4.3",
	{-1, 2, 13, 18, 11, 13, 5, 6, 5}: "4.4",
}

// lastAPI is the highest API key of the tested releases. A broker with a higher key is newer, or a vendor's own build.
const lastAPI = int16(kmsg.UnregisterController)

// TestedRelease returns the release of a broker that offers these APIs, or "" if segment files are not tested with it.
func TestedRelease(offered []kmsg.ApiVersionsResponseApiKey) string {
	var versions fingerprint
	for i := range versions {
		versions[i] = -1
	}

	for _, api := range offered {
		if api.ApiKey > lastAPI {
			return ""
		}
		i := slices.Index(fingerprintAPIs[:], kmsg.Key(api.ApiKey))
		if i >= 0 {
			versions[i] = api.MaxVersion
		}
	}
	return testedReleases[versions]
}

// checkRelease asks the broker every time, because the broker may just have been replaced.
func (a *Area) checkRelease(ctx context.Context) (string, error) {
	offered, err := a.cfg.Broker.ApiVersions(ctx)
	if err != nil {
		return "", err
	}

	release := TestedRelease(offered)
	if release == "" {
		return "", writeFailed("segment files are tested only with Apache Kafka 3.9 to 4.4 in KRaft mode, and the broker is another kind or release")
	}
	return release, nil
}

package kafkawire

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// API is one row of the allow-list. Requests with this key and a version from Min to Max are accepted. All others are
// refused with UNSUPPORTED_VERSION.
type API struct {
	Key, Min, Max int16
	Name          string
	// NeedsNoBroker is set if the proxy serves the API itself, so the brokers' supported versions do not matter.
	NeedsNoBroker bool
}

// kmsg has constants for the type Key only, but its messages return int16.
const (
	keyProduce     = int16(kmsg.Produce)
	keyFetch       = int16(kmsg.Fetch)
	keyApiVersions = int16(kmsg.ApiVersions)
)

// advertisedProduceMin is the lowest Produce version advertised. Versions 0 to 2 are
// refused. But librdkafka before 2.8 disables compression if 0 is not advertised
// (KAFKA-18659), so Kafka 4 advertises it too.
const advertisedProduceMin = 0

// served is the allow-list, sorted by key. It leaves out AddPartitionsToTxn 4, which brokers send to each other.
//
// Metadata must reach above 11: otherwise an assertion ends librdkafka's process.
var served = []API{
	{Key: keyProduce, Min: 3, Max: 13, NeedsNoBroker: true},
	{Key: keyFetch, Min: 4, Max: fetchMax},
	{Key: int16(kmsg.ListOffsets), Min: 1, Max: 11},
	{Key: int16(kmsg.Metadata), Min: 0, Max: 13, NeedsNoBroker: true},
	{Key: int16(kmsg.OffsetCommit), Min: 2, Max: 10},
	{Key: int16(kmsg.OffsetFetch), Min: 1, Max: 10},
	{Key: int16(kmsg.FindCoordinator), Min: 0, Max: 6, NeedsNoBroker: true},
	{Key: int16(kmsg.JoinGroup), Min: 0, Max: 9},
	{Key: int16(kmsg.Heartbeat), Min: 0, Max: 4},
	{Key: int16(kmsg.LeaveGroup), Min: 0, Max: 5},
	{Key: int16(kmsg.SyncGroup), Min: 0, Max: 5},
	{Key: int16(kmsg.DescribeGroups), Min: 0, Max: 6},
	{Key: int16(kmsg.ListGroups), Min: 0, Max: 5},
	{Key: int16(kmsg.SASLHandshake), Min: 0, Max: 1},
	{Key: keyApiVersions, Min: 0, Max: 4, NeedsNoBroker: true},
	{Key: int16(kmsg.CreateTopics), Min: 2, Max: 7, NeedsNoBroker: true},
	{Key: int16(kmsg.DeleteTopics), Min: 1, Max: 6, NeedsNoBroker: true},
	{Key: int16(kmsg.DeleteRecords), Min: 0, Max: 2, NeedsNoBroker: true},
	{Key: int16(kmsg.InitProducerID), Min: 0, Max: 5, NeedsNoBroker: true},
	{Key: int16(kmsg.OffsetForLeaderEpoch), Min: 2, Max: 4, NeedsNoBroker: true},
	{Key: int16(kmsg.AddPartitionsToTxn), Min: 0, Max: 3, NeedsNoBroker: true},
	{Key: int16(kmsg.AddOffsetsToTxn), Min: 0, Max: 4, NeedsNoBroker: true},
	{Key: int16(kmsg.EndTxn), Min: 0, Max: 5, NeedsNoBroker: true},
	{Key: int16(kmsg.TxnOffsetCommit), Min: 0, Max: 5, NeedsNoBroker: true},
	{Key: int16(kmsg.DescribeACLs), Min: 1, Max: 3},
	{Key: int16(kmsg.CreateACLs), Min: 1, Max: 3},
	{Key: int16(kmsg.DeleteACLs), Min: 1, Max: 3},
	{Key: int16(kmsg.DescribeConfigs), Min: 1, Max: 4},
	{Key: int16(kmsg.AlterConfigs), Min: 0, Max: 2},
	{Key: int16(kmsg.DescribeLogDirs), Min: 1, Max: 5},
	{Key: int16(kmsg.SASLAuthenticate), Min: 0, Max: 2},
	{Key: int16(kmsg.CreatePartitions), Min: 0, Max: 3, NeedsNoBroker: true},
	{Key: int16(kmsg.DeleteGroups), Min: 0, Max: 2},
	{Key: int16(kmsg.ElectLeaders), Min: 0, Max: 2, NeedsNoBroker: true},
	{Key: int16(kmsg.IncrementalAlterConfigs), Min: 0, Max: 1},
	{Key: int16(kmsg.AlterPartitionAssignments), Min: 0, Max: 1, NeedsNoBroker: true},
	{Key: int16(kmsg.ListPartitionReassignments), Min: 0, Max: 0, NeedsNoBroker: true},
	{Key: int16(kmsg.OffsetDelete), Min: 0, Max: 0},
	{Key: int16(kmsg.DescribeClientQuotas), Min: 0, Max: 1},
	{Key: int16(kmsg.AlterClientQuotas), Min: 0, Max: 1},
	{Key: int16(kmsg.DescribeUserSCRAMCredentials), Min: 0, Max: 0},
	{Key: int16(kmsg.AlterUserSCRAMCredentials), Min: 0, Max: 0},
	{Key: int16(kmsg.DescribeQuorum), Min: 0, Max: 2, NeedsNoBroker: true},
	{Key: int16(kmsg.DescribeCluster), Min: 0, Max: 2, NeedsNoBroker: true},
	{Key: int16(kmsg.DescribeProducers), Min: 0, Max: 0, NeedsNoBroker: true},
	{Key: int16(kmsg.DescribeTransactions), Min: 0, Max: 0, NeedsNoBroker: true},
	{Key: int16(kmsg.ListTransactions), Min: 0, Max: 2, NeedsNoBroker: true},
	{Key: int16(kmsg.ConsumerGroupHeartbeat), Min: 0, Max: 1, NeedsNoBroker: true},
	{Key: int16(kmsg.ConsumerGroupDescribe), Min: 0, Max: 1, NeedsNoBroker: true},
	{Key: int16(kmsg.ListConfigResources), Min: 0, Max: 1, NeedsNoBroker: true},
	{Key: int16(kmsg.DescribeTopicPartitions), Min: 0, Max: 0, NeedsNoBroker: true},
	{Key: int16(kmsg.ShareGroupHeartbeat), Min: 1, Max: 1, NeedsNoBroker: true},
	{Key: int16(kmsg.ShareGroupDescribe), Min: 1, Max: 1, NeedsNoBroker: true},
	{Key: int16(kmsg.ShareFetch), Min: 1, Max: 2, NeedsNoBroker: true},
	{Key: int16(kmsg.ShareAcknowledge), Min: 1, Max: 2, NeedsNoBroker: true},
	{Key: int16(kmsg.StreamsGroupHeartbeat), Min: 0, Max: 0, NeedsNoBroker: true},
	{Key: int16(kmsg.StreamsGroupDescribe), Min: 0, Max: 0, NeedsNoBroker: true},
	{Key: int16(kmsg.DescribeShareGroupOffsets), Min: 0, Max: 1, NeedsNoBroker: true},
	{Key: int16(kmsg.AlterShareGroupOffsets), Min: 0, Max: 0, NeedsNoBroker: true},
	{Key: int16(kmsg.DeleteShareGroupOffsets), Min: 0, Max: 0, NeedsNoBroker: true},
}

func init() {
	for i := range served {
		served[i].Name = kmsg.NameForKey(served[i].Key)
	}
}

// Served returns a copy of the allow-list, sorted by key.
func Served() []API { return slices.Clone(served) }

// Lookup returns the allow-list's row for a key, and false if there is none.
func Lookup(key int16) (API, bool) {
	for _, api := range served {
		if api.Key == key {
			return api, true
		}
	}
	return API{}, false
}

// Accepts reports whether a request of this version is served.
func (a API) Accepts(version int16) bool {
	return version >= a.Min && version <= a.Max
}

// ByName returns the API without the versions in which a consumer names topics by their ids. A broker is never asked in those,
// because its ids are its own.
func (a API) ByName() API {
	switch kmsg.Key(a.Key) {
	case kmsg.Fetch:
		a.Max = min(a.Max, LastFetchByName)
	case kmsg.OffsetCommit, kmsg.OffsetFetch:
		a.Max = min(a.Max, LastOffsetsByName)
	}
	return a
}

// LastOffsetsByName is the newest version of OffsetCommit and of OffsetFetch that has topic names.
const LastOffsetsByName = 9

// Intersect reduces served to the versions that the brokers support. It removes an API that they lack, unless the proxy
// serves it without a broker.
func Intersect(served []API, brokers []kmsg.ApiVersionsResponseApiKey) []API {
	offered := make([]API, 0, len(served))
	for _, api := range served {
		ok := true
		if !api.NeedsNoBroker {
			api, ok = narrow(api, brokers)
		}
		if ok {
			offered = append(offered, api)
		}
	}
	return offered
}

func narrow(api API, broker []kmsg.ApiVersionsResponseApiKey) (API, bool) {
	for _, theirs := range broker {
		if theirs.ApiKey == api.Key {
			api.Min = max(api.Min, theirs.MinVersion)
			api.Max = min(api.Max, theirs.MaxVersion)
			return api, api.Min <= api.Max
		}
	}
	return api, false
}

// ApiVersionsResponse returns the response to an ApiVersions request of a served version. It
// names no features.
func ApiVersionsResponse(version int16, offered []API) *kmsg.ApiVersionsResponse {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.SetVersion(version)
	resp.ApiKeys = make([]kmsg.ApiVersionsResponseApiKey, 0, len(offered))
	for _, api := range offered {
		resp.ApiKeys = append(resp.ApiKeys, advertise(api))
	}
	return resp
}

func advertise(api API) kmsg.ApiVersionsResponseApiKey {
	row := kmsg.NewApiVersionsResponseApiKey()
	row.ApiKey = api.Key
	row.MinVersion = api.Min
	row.MaxVersion = api.Max
	if api.Key == keyProduce {
		row.MinVersion = advertisedProduceMin
	}
	return row
}

// UnsupportedApiVersionsResponse returns the response to an ApiVersions request of another version: UNSUPPORTED_VERSION
// with the supported range, from which the client asks again (KIP-511). Send it as version 0.
func UnsupportedApiVersionsResponse() *kmsg.ApiVersionsResponse {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.SetVersion(0)
	resp.ErrorCode = kerr.UnsupportedVersion.Code
	if api, ok := Lookup(keyApiVersions); ok {
		resp.ApiKeys = append(resp.ApiKeys, advertise(api))
	}
	return resp
}

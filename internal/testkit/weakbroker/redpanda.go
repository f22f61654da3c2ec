package weakbroker

import (
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file follows the source of Redpanda 24.3. Nothing in it was compared with a running one.
// Sequences need no model: like Kafka 4, Redpanda refuses a gap, recognises the last five batches,
// and takes any first sequence of a producer that it does not know.

const redpandaID = "redpanda.6b1f0c52-3d0e-4c7a-9a44-1f2e3d4c5b6a"

// redpandaVersions are the newest versions that it offers. WriteTxnMarkers, DescribeCluster and the
// APIs for SCRAM users are missing, and no version has topic ids.
var redpandaVersions = map[kmsg.Key]int16{
	kmsg.Produce: 7, kmsg.Fetch: 11, kmsg.ListOffsets: 4, kmsg.Metadata: 8, kmsg.OffsetForLeaderEpoch: 4, kmsg.ApiVersions: 3,
	kmsg.OffsetCommit: 8, kmsg.OffsetFetch: 7, kmsg.OffsetDelete: 0, kmsg.FindCoordinator: 3, kmsg.JoinGroup: 6, kmsg.Heartbeat: 4,
	kmsg.LeaveGroup: 4, kmsg.SyncGroup: 4, kmsg.DescribeGroups: 5, kmsg.ListGroups: 4, kmsg.DeleteGroups: 2,
	kmsg.CreateTopics: 6, kmsg.DeleteTopics: 5, kmsg.CreatePartitions: 3, kmsg.DeleteRecords: 2, kmsg.DescribeLogDirs: 2,
	kmsg.DescribeConfigs: 4, kmsg.AlterConfigs: 2, kmsg.IncrementalAlterConfigs: 1,
	kmsg.AlterPartitionAssignments: 0, kmsg.ListPartitionReassignments: 0,
	kmsg.SASLHandshake: 1, kmsg.SASLAuthenticate: 2, kmsg.DescribeACLs: 2, kmsg.CreateACLs: 2, kmsg.DeleteACLs: 2,
	kmsg.DescribeClientQuotas: 1, kmsg.AlterClientQuotas: 1,
	kmsg.InitProducerID: 3, kmsg.AddPartitionsToTxn: 3, kmsg.AddOffsetsToTxn: 1, kmsg.EndTxn: 3, kmsg.TxnOffsetCommit: 3,
	kmsg.DescribeProducers: 0, kmsg.DescribeTransactions: 0, kmsg.ListTransactions: 0,
}

// Kafka's settings of topics: those that Redpanda keeps, and those that it accepts without effect.
// It ignores any other in CreateTopics, and refuses it in a change.
var (
	redpandaKeeps = []string{"cleanup.policy", "compression.type", "delete.retention.ms", "flush.ms", "max.message.bytes",
		"message.timestamp.type", "retention.bytes", "retention.ms", "segment.bytes", "segment.ms"}
	redpandaIgnores = []string{"file.delete.delay.ms", "flush.messages", "follower.replication.throttled.replicas", "index.interval.bytes",
		"leader.replication.throttled.replicas", "max.compaction.lag.ms", "message.downconversion.enable", "message.format.version",
		"message.timestamp.difference.max.ms", "min.cleanable.dirty.ratio", "min.compaction.lag.ms", "min.insync.replicas", "preallocate",
		"segment.index.bytes", "segment.jitter.ms", "unclean.leader.election.enable"}
	// redpandaAliases are the only settings of the broker that it changes by Kafka's names.
	redpandaAliases = []string{"log.cleanup.policy", "log.message.timestamp.type", "log.compression.type", "log.roll.ms", "log.cleaner.delete.retention.ms"}
)

// redpandaServes reports whether a request gets a response. Any other ends the connection.
func redpandaServes(key, version int16) bool {
	newest, known := redpandaVersions[kmsg.Key(key)]
	return known && version <= newest || kmsg.Key(key) == kmsg.ApiVersions
}

// asRedpanda is weaken for Redpanda.
func (f *Front) asRedpanda(req kmsg.Request) func(kmsg.Response) {
	switch req := req.(type) {
	case *kmsg.ApiVersionsRequest:
		return func(resp kmsg.Response) { redpandaAPIs(resp.(*kmsg.ApiVersionsResponse)) }
	case *kmsg.MetadataRequest:
		return func(resp kmsg.Response) { f.identify(resp.(*kmsg.MetadataResponse), redpandaID) }
	case *kmsg.DescribeConfigsRequest:
		return f.redpandaConfigs(req)
	case *kmsg.IncrementalAlterConfigsRequest:
		return redpandaAlter(req)
	case *kmsg.CreateTopicsRequest:
		for i := range req.Topics {
			t := &req.Topics[i]
			t.Configs = slices.DeleteFunc(t.Configs, func(c kmsg.CreateTopicsRequestTopicConfig) bool { return !slices.Contains(redpandaKeeps, c.Name) })
		}
	}
	return nil
}

func redpandaAPIs(r *kmsg.ApiVersionsResponse) {
	r.ApiKeys = slices.DeleteFunc(r.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return !redpandaServes(k.ApiKey, k.MinVersion) })
	for i := range r.ApiKeys {
		k := &r.ApiKeys[i]
		k.MaxVersion = min(k.MaxVersion, redpandaVersions[kmsg.Key(k.ApiKey)])
	}
	r.SupportedFeatures, r.FinalizedFeatures, r.FinalizedFeaturesEpoch = nil, nil, -1
	if r.Version > redpandaVersions[kmsg.ApiVersions] {
		r.Version, r.ErrorCode = 0, kerr.UnsupportedVersion.Code
	}
}

// identify gives the broker a cluster id, and advertises the Front, so that clients stay with it.
func (f *Front) identify(m *kmsg.MetadataResponse, clusterID string) {
	m.ClusterID = &clusterID
	host, port, _ := net.SplitHostPort(f.ln.Addr().String()) // it listens on TCP
	number, _ := strconv.ParseInt(port, 10, 32)
	for i := range m.Brokers {
		m.Brokers[i].Host, m.Brokers[i].Port = host, int32(number)
	}
}

// redpandaConfigs describes nine settings of the broker, and those that topics keep.
func (f *Front) redpandaConfigs(req *kmsg.DescribeConfigsRequest) func(kmsg.Response) {
	type config = kmsg.DescribeConfigsResponseResourceConfig
	one := func(name, value string, source kmsg.ConfigSource) config {
		return config{Name: name, Value: &value, Source: source}
	}
	const set, unset = kmsg.ConfigSourceStaticBrokerConfig, kmsg.ConfigSourceDefaultConfig
	at := "plain://" + f.ln.Addr().String() // an unnamed listener, whatever it speaks
	ofBroker := []config{one("listeners", at, set), one("advertised.listeners", at, set), one("log.dirs", "/var/lib/redpanda/data", set),
		one("log.segment.bytes", "134217728", unset), one("log.retention.bytes", "18446744073709551615", unset), one("log.retention.ms", "604800000", unset),
		one("num.partitions", "1", unset), one("default.replication.factor", "1", unset), one("auto.create.topics.enable", "false", unset)}
	return func(resp kmsg.Response) {
		for i, r := range resp.(*kmsg.DescribeConfigsResponse).Resources {
			to := &resp.(*kmsg.DescribeConfigsResponse).Resources[i]
			if r.ResourceType == kmsg.ConfigResourceTypeTopic {
				to.Configs = slices.DeleteFunc(r.Configs, func(c config) bool { return !slices.Contains(redpandaKeeps, c.Name) })
			} else if asked := req.Resources[i].ConfigNames; r.ResourceType == kmsg.ConfigResourceTypeBroker {
				to.Configs = slices.DeleteFunc(slices.Clone(ofBroker), func(c config) bool { return asked != nil && !slices.Contains(asked, c.Name) })
			}
		}
	}
}

// redpandaAlter refuses a resource as a whole for one setting that Redpanda does not know.
func redpandaAlter(req *kmsg.IncrementalAlterConfigsRequest) func(kmsg.Response) {
	type config = kmsg.IncrementalAlterConfigsRequestResourceConfig
	refused := make(map[int]string)
	for i := range req.Resources {
		r, known := &req.Resources[i], redpandaAliases
		if r.ResourceType == kmsg.ConfigResourceTypeTopic {
			known = redpandaKeeps
			r.Configs = slices.DeleteFunc(r.Configs, func(c config) bool { return slices.Contains(redpandaIgnores, c.Name) })
		} else if r.ResourceName != "" {
			known = nil // it has no settings for one broker
		}
		if at := slices.IndexFunc(r.Configs, func(c config) bool { return !slices.Contains(known, c.Name) }); at >= 0 {
			refused[i], r.Configs = "unknown property "+r.Configs[at].Name, nil
		}
	}
	return func(resp kmsg.Response) {
		for i, why := range refused {
			r := &resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[i]
			r.ErrorCode, r.ErrorMessage = kerr.InvalidConfig.Code, &why
		}
	}
}

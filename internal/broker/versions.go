package broker

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// usable are the lowest and highest version of each API that this package can use.
var usable = map[kmsg.Key][2]int16{
	kmsg.AlterClientQuotas:            {0, 1},
	kmsg.AlterConfigs:                 {0, 2},
	kmsg.AlterReplicaLogDirs:          {1, 2},
	kmsg.AlterShareGroupOffsets:       {0, 0},
	kmsg.AlterUserSCRAMCredentials:    {0, 0},
	kmsg.DescribeUserSCRAMCredentials: {0, 0},
	kmsg.ApiVersions:                  {0, 3},
	kmsg.ConsumerGroupDescribe:        {0, 1},
	kmsg.CreateACLs:                   {1, 3}, // v1 is the first with pattern types (KIP-290)
	kmsg.CreateDelegationToken:        {1, 1}, // only for kafkawire.WhoAmI
	kmsg.CreatePartitions:             {0, 2},
	kmsg.CreateTopics:                 {1, 6}, // v1 is the first with validate_only
	kmsg.DeleteACLs:                   {1, 3},
	kmsg.DeleteGroups:                 {0, 2},
	kmsg.DeleteRecords:                {0, 2},
	kmsg.DeleteTopics:                 {0, 5}, // v6 names topics in another field
	kmsg.DescribeACLs:                 {1, 3},
	kmsg.DescribeClientQuotas:         {0, 1},
	kmsg.DescribeConfigs:              {0, 4},
	kmsg.DescribeGroups:               {0, 5}, // v6 returns an error for unknown groups
	kmsg.DescribeLogDirs:              {1, 4},
	kmsg.DescribeProducers:            {0, 0},
	kmsg.DescribeShareGroupOffsets:    {0, 1}, // v1 has the lag
	kmsg.DescribeTransactions:         {0, 0},
	kmsg.Fetch:                        {4, 12}, // v4 is the first with v2 batches, v13 the first with topic ids
	kmsg.FindCoordinator:              {0, 3},  // v4 has several keys
	kmsg.IncrementalAlterConfigs:      {0, 1},
	kmsg.InitProducerID:               {0, 4},
	kmsg.LeaveGroup:                   {3, 5}, // v3 is the first with several members
	kmsg.ListConfigResources:          {1, 1}, // v0 lists only client metrics
	kmsg.ListGroups:                   {0, 4},
	kmsg.ListOffsets:                  {2, 7}, // v2 is the first with an isolation level
	kmsg.ListTransactions:             {0, 0},
	kmsg.Metadata:                     {4, 12}, // v4 is the first that can forbid the creation of topics
	kmsg.OffsetCommit:                 {2, 7},  // v2 is the first with a retention
	kmsg.OffsetDelete:                 {0, 0},
	kmsg.OffsetFetch:                  {1, 7},  // v8 has several groups
	kmsg.Produce:                      {3, 11}, // v3 is the first with v2 batches, v12 brings KIP-890, v13 topic ids
	kmsg.ReadShareGroupStateSummary:   {0, 0},
	kmsg.SASLAuthenticate:             {0, 2},
	kmsg.SASLHandshake:                {1, 1},
	kmsg.WriteTxnMarkers:              {0, 1}, // they differ only in their encoding
}

// versions are the versions that a broker offers, by API key. Immutable.
type versions map[int16]kmsg.ApiVersionsResponseApiKey

// pick returns the highest version of an API that both sides can use.
func (v versions) pick(key kmsg.Key) (int16, error) {
	lowest := usable[key][0]
	highest := usable[key][1]
	offered, ok := v[int16(key)]
	if !ok {
		return 0, fmt.Errorf("%w: %s", ErrUnsupported, key.Name())
	}
	version := min(highest, offered.MaxVersion)
	if version < lowest || version < offered.MinVersion {
		return 0, fmt.Errorf("%w: %s v%d-v%d offered, v%d-v%d needed", ErrUnsupported,
			key.Name(), offered.MinVersion, offered.MaxVersion, lowest, highest)
	}
	return version, nil
}

package server

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A wrong offset would make a consumer skip records, so a broker that cannot search is not asked.
func TestSearchByTimeAtABrokerThatCannot(t *testing.T) {
	f := newFixture(t, func(c *Config) {
		c.BrokerDefects = func() ReadDefects { return ReadDefects{NoTimeSearch: true} }
	})
	f.createTopic("orders", 1, nil)
	f.fill("orders", 0, "a")
	c, unsupported := f.dial(), kerr.UnsupportedForMessageFormat.Code
	for timestamp, want := range map[int64]int16{0: unsupported, maxTimestamp: unsupported, -1: 0, earliestTimestamp: 0} {
		req := kmsg.NewPtrListOffsetsRequest()
		req.ReplicaID = -1
		req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "orders", Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: timestamp}}}}
		if p := do[*kmsg.ListOffsetsResponse](c, 7, req).Topics[0].Partitions[0]; p.ErrorCode != want || (p.Offset < 0) != (want != 0) {
			t.Errorf("timestamp %d: code %d and offset %d, want code %d", timestamp, p.ErrorCode, p.Offset, want)
		}
	}
}

package server

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

func listOffsetsOf(topic string, partition int32, timestamp int64) *kmsg.ListOffsetsRequest {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID = -1
	lt := kmsg.NewListOffsetsRequestTopic()
	lt.Topic = topic
	lp := kmsg.NewListOffsetsRequestTopicPartition()
	lp.Partition, lp.Timestamp, lp.CurrentLeaderEpoch = partition, timestamp, 7
	lt.Partitions = append(lt.Partitions, lp)
	req.Topics = append(req.Topics, lt)
	return req
}

// TestListOffsetsMerges asks for led and other partitions, with an epoch that the broker does not
// know.
func TestListOffsetsMerges(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 2, nil)
	f.fill("orders", 0, "a", "b")
	f.cluster.setLeader("orders", 1, 3)
	c := f.dial()
	for version := int16(1); version <= 9; version++ {
		req := listOffsetsOf("orders", 0, -1)
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, listOffsetsOf("orders", 1, -1).Topics[0].Partitions[0])
		req.Topics = append(req.Topics, listOffsetsOf("nowhere", 0, -2).Topics...)
		resp := do[*kmsg.ListOffsetsResponse](c, version, req)
		got := map[partitionKey]kmsg.ListOffsetsResponseTopicPartition{}
		for _, lt := range resp.Topics {
			for _, p := range lt.Partitions {
				got[partitionKey{lt.Topic, p.Partition}] = p
			}
		}
		if p := got[partitionKey{"orders", 0}]; p.ErrorCode != 0 || p.Offset != 2 || p.LeaderEpoch != -1 {
			t.Errorf("v%d led: %+v", version, p)
		}
		if p := got[partitionKey{"orders", 1}]; p.ErrorCode != kerr.NotLeaderForPartition.Code || p.Offset != -1 {
			t.Errorf("v%d foreign: %+v", version, p)
		}
		if p := got[partitionKey{"nowhere", 0}]; p.ErrorCode != kerr.UnknownTopicOrPartition.Code {
			t.Errorf("v%d unknown: %+v", version, p)
		}
	}
	asReplica := listOffsetsOf("orders", 0, -1)
	asReplica.ReplicaID = 2
	if code := do[*kmsg.ListOffsetsResponse](c, 7, asReplica).Topics[0].Partitions[0].ErrorCode; code != 0 {
		t.Errorf("with a replica id: code %d", code)
	}
}

// TestOffsetForLeaderEpoch: every epoch ends at the log end offset.
func TestOffsetForLeaderEpoch(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 2, nil)
	f.fill("orders", 0, "a", "b")
	f.cluster.setLeader("orders", 1, 3)
	c := f.dial()
	for version := int16(2); version <= 4; version++ {
		req := kmsg.NewPtrOffsetForLeaderEpochRequest()
		req.ReplicaID = -1
		ot := kmsg.NewOffsetForLeaderEpochRequestTopic()
		ot.Topic = "orders"
		for i := range int32(2) {
			p := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
			p.Partition, p.CurrentLeaderEpoch, p.LeaderEpoch = i, 9, 4
			ot.Partitions = append(ot.Partitions, p)
		}
		req.Topics = append(req.Topics, ot)
		got := do[*kmsg.OffsetForLeaderEpochResponse](c, version, req).Topics[0].Partitions
		if got[0].ErrorCode != 0 || got[0].EndOffset != 2 || got[0].LeaderEpoch != 4 {
			t.Errorf("v%d led: %+v", version, got[0])
		}
		if got[1].ErrorCode != kerr.NotLeaderForPartition.Code || got[1].EndOffset != -1 {
			t.Errorf("v%d foreign: %+v", version, got[1])
		}
	}
}

func TestEndOfAnEpochThatNoBatchHas(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	f.fill("orders", 0, "a", "b")
	first := f.cluster.View().Topics.Named("orders").At(0)
	f.cluster.behave(func() { f.cluster.reads.starts = map[proxy.TopicPartition]int64{first: 1} })
	for _, tc := range []struct {
		name, software   string
		imported         bool
		asked, wantEpoch int32
		wantEnd          int64
	}{
		{"a position in this topic", "apache-kafka-java", false, 7, 7, 2},
		{"a position in the deleted topic", "apache-kafka-java", false, 6, 6, 1},
		{"a position whose epoch was left at 0", "kgo", false, 0, 0, 2},
		{"a position in a topic that was restored", "apache-kafka-java", true, 6, 6, 2},
		{"a client that waits for the epoch of Metadata", "kafka-python", false, 7, 10, 2},
	} {
		f.cluster.update(func(v *proxy.View) {
			orders := *v.Topics.Named("orders")
			orders.EpochOffset, orders.Imported, orders.Partitions = 7, tc.imported, []proxy.Partition{{Leader: 1, EpochRise: 3}}
			v.Topics.Put(&orders)
		})
		req := &kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
			{Topic: "orders", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: 10, LeaderEpoch: tc.asked}}}}}
		p := do[*kmsg.OffsetForLeaderEpochResponse](f.dialAs(3, tc.software), 4, req).Topics[0].Partitions[0]
		if p.ErrorCode != 0 || p.LeaderEpoch != tc.wantEpoch || p.EndOffset != tc.wantEnd {
			t.Errorf("%s: %+v", tc.name, p)
		}
	}
}

func endOfEpochRequest(currentEpoch int32) *kmsg.OffsetForLeaderEpochRequest {
	return &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
		{Topic: "orders", Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: currentEpoch}}}}}
}

// A deposed leader's log may end below a consumer's committed offset. The consumer would go back there.
func TestEndOfAnEpochNeedsALeaseOrAMajority(t *testing.T) {
	for name, tc := range map[string]struct {
		currentEpoch                               int32
		constant, noLease, linearizable, wantCheck bool
	}{
		"this leader's epoch":      {currentEpoch: 10},
		"an earlier epoch":         {currentEpoch: 9},
		"a later leader's epoch":   {currentEpoch: 11, wantCheck: true},
		"no epoch":                 {currentEpoch: -1, wantCheck: true},
		"an epoch left at 0":       {currentEpoch: 0, wantCheck: true},
		"epochs that do not rise":  {currentEpoch: 7, constant: true, wantCheck: true},
		"a leader without a lease": {currentEpoch: 10, noLease: true, wantCheck: true},
		"linearizable reads":       {currentEpoch: 10, linearizable: true, wantCheck: true},
	} {
		f := newFixture(t, func(c *Config) { c.LinearizableReads = tc.linearizable })
		f.createTopic("orders", 1, nil)
		f.cluster.update(func(v *proxy.View) {
			orders := *v.Topics.Named("orders")
			orders.Epochs = []int32{7}
			if !tc.constant {
				orders.Partitions = []proxy.Partition{{Leader: 1, EpochRise: 3}}
			}
			v.Topics.Put(&orders)
		})
		for _, deposed := range []bool{false, true} {
			f.cluster.behave(func() {
				f.cluster.reads.noLease = tc.noLease
				f.cluster.reads.deposed = map[uint64]bool{1: deposed}
			})
			p := do[*kmsg.OffsetForLeaderEpochResponse](f.dial(), 4, endOfEpochRequest(tc.currentEpoch)).Topics[0].Partitions[0]
			if refused := deposed && tc.wantCheck; refused != (p.ErrorCode == notLeader) || refused != (p.EndOffset == -1) {
				t.Errorf("%s, deposed %t: %+v", name, deposed, p)
			}
		}
		if checks := f.cluster.checks(); (checks > 0) != tc.wantCheck {
			t.Errorf("%s: %d quorum checks", name, checks)
		}
	}
}

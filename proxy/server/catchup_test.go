package server

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

// fakeLag is how a fakeCluster is behind the other nodes.
type fakeLag struct {
	unreachable error                           // of UpToDate
	aboutToLead func(proxy.TopicPartition) bool // nil: no partition
	transfer    func()                          // ends when a request waits for it; may be nil
	unconfirmed *proxy.View                     // what View, but not Changed, returns after a pause of the process
}

func (c *fakeCluster) AwaitNewLeaders(context.Context) {
	var end func()
	c.behave(func() { end = c.reads.lag.transfer })
	if end != nil {
		end()
	}
}

func (c *fakeCluster) AboutToLead(p proxy.TopicPartition) bool {
	c.mu.Lock()
	about := c.reads.lag.aboutToLead
	c.mu.Unlock()
	return about != nil && about(p)
}

// aboutSecondPartition are requests about partition 1 of orders; true: only its leader serves it.
func aboutSecondPartition() map[kmsg.Request]bool {
	return map[kmsg.Request]bool{
		produceTo("orders", 1, batchOf("x")):                true,
		fetchOf(0, fetchPart{name: "orders", partition: 1}): true,
		&kmsg.ListOffsetsRequest{Version: 6, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "orders",
			Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: 1, Timestamp: -1}}}}}: true,
		&kmsg.OffsetForLeaderEpochRequest{Version: 3, ReplicaID: -1, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "orders",
			Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{Partition: 1}}}}}: true,
		&kmsg.DeleteRecordsRequest{Version: 1, TimeoutMillis: 10_000, Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: "orders",
			Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: 1}}}}}: true,
		&kmsg.OffsetCommitRequest{Version: 8, Group: "g", Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders",
			Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: 1}}}}}: false,
		addOf("tx", "orders", 1):        false,
		stageOf("tx", "g", "orders", 1): false,
		producersOf("orders", 1):        true,
	}
}

// lagBehind hides all but some partitions of orders until the node catches up.
func (f *fixture) lagBehind(whole *proxy.Topic, shown int) {
	f.cluster.update(func(v *proxy.View) {
		part := *whole
		part.Partitions = whole.Partitions[:shown]
		v.Topics.Put(&part)
		v.Growing = []string{"orders"}
		if shown == 0 {
			v.Topics.Delete("orders")
			v.Growing = nil
		}
	})
	f.cluster.behave(func() {
		f.cluster.elsewhere = func(v *proxy.View) {
			v.Topics.Put(whole)
			v.Growing = nil
		}
	})
}

func codeOfAnswer(c *rawClient, req kmsg.Request) int16 {
	code, _ := client.FirstError(do[kmsg.Response](c, req.GetVersion(), req)).Wire()
	return code
}

// A client may have heard of a topic or a partition from a node that is ahead of this one.
func TestNodeCatchesUpBeforeItDenies(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("orders", 2, nil)
	whole, c := f.cluster.View().Topics.Named("orders"), f.dial()
	for shown := range 2 {
		for req := range aboutSecondPartition() {
			f.lagBehind(whole, shown)
			if code := codeOfAnswer(c, req); code != 0 {
				t.Errorf("%T while %d partitions are known: %v", req, shown, kerr.ErrorForCode(code))
			}
		}
		f.lagBehind(whole, shown)
		if got := do[*kmsg.MetadataResponse](c, 12, metadataOf(false, "orders")).Topics[0]; len(got.Partitions) != 2 {
			t.Errorf("Metadata while %d partitions are known: %+v", shown, got)
		}
		f.lagBehind(whole, shown)
		describe := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: 10, Topics: []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "orders"}}}
		if got := do[*kmsg.DescribeTopicPartitionsResponse](c, 0, describe).Topics[0]; len(got.Partitions) != 2 {
			t.Errorf("DescribeTopicPartitions while %d partitions are known: %+v", shown, got)
		}
	}
}

// A node that cannot catch up calls nothing unknown.
func TestNodeThatCannotCatchUpDeniesNothing(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("orders", 2, nil)
	whole, c := f.cluster.View().Topics.Named("orders"), f.dial()
	f.cluster.behave(func() { f.cluster.reads.lag.unreachable = errors.New("no leader") })
	for _, shown := range []int{1, 0} {
		f.lagBehind(whole, shown)
		for req, ofLeader := range aboutSecondPartition() {
			want := map[bool]*kerr.Error{true: kerr.NotLeaderForPartition, false: kerr.CoordinatorNotAvailable}[ofLeader]
			if code := codeOfAnswer(c, req); code != want.Code {
				t.Errorf("%T while %d partitions are known: %v", req, shown, kerr.ErrorForCode(code))
			}
		}
	}
	if got := do[*kmsg.MetadataResponse](c, 12, metadataOf(true, "orders")).Topics[0]; got.ErrorCode != kerr.LeaderNotAvailable.Code {
		t.Errorf("Metadata: %+v", got)
	}
	c.closed()
}

// Other nodes name the leader of a new partition while its broker is still creating it.
func TestNodeWaitsForWhatItIsAboutToLead(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("orders", 2, nil)
	c := f.dial()
	for req, ofLeader := range aboutSecondPartition() {
		if !ofLeader {
			continue
		}
		f.cluster.setLeader("orders", 1, -1)
		var asked []proxy.TopicPartition
		f.cluster.behave(func() {
			f.cluster.reads.lag.aboutToLead = func(p proxy.TopicPartition) bool {
				if asked = append(asked, p); len(asked) == 2 { // the request waits by now
					f.cluster.setLeader("orders", 1, 1)
				}
				return !slices.ContainsFunc(asked, func(p proxy.TopicPartition) bool { return p.Partition != 1 })
			}
		})
		if code := codeOfAnswer(c, req); code != 0 {
			t.Errorf("%T: %v", req, kerr.ErrorForCode(code))
		}
	}
}

// Kafka responds late after a pause. With NOT_LEADER_OR_FOLLOWER, a sarama consumer that is just starting would give up.
func TestRequestsWaitForTheConfirmationAfterAPause(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("orders", 2, nil)
	f.cluster.setLeader("orders", 1, -1)
	paused, c := f.cluster.View(), f.dial()
	f.cluster.setLeader("orders", 1, 1)

	for req, needsLeader := range aboutSecondPartition() {
		if !needsLeader {
			continue
		}
		asked := 0
		confirm := func(proxy.TopicPartition) bool {
			asked++
			if asked == 2 { // the request waits by now
				f.cluster.behave(func() { f.cluster.reads.lag.unconfirmed = nil })
				f.cluster.update(func(*proxy.View) {})
			}
			return true
		}
		f.cluster.behave(func() { f.cluster.reads.lag = fakeLag{unconfirmed: paused, aboutToLead: confirm} })

		if code := codeOfAnswer(c, req); code != 0 {
			t.Errorf("%T: %v", req, kerr.ErrorForCode(code))
		}
	}
}

func TestMetadataShowsTheOutcomeOfATransfer(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("orders", 1, nil)
	f.cluster.setLeader("orders", 0, -1)
	f.cluster.behave(func() { f.cluster.reads.lag.transfer = func() { f.cluster.setLeader("orders", 0, 1) } })

	resp := do[*kmsg.MetadataResponse](f.dial(), 9, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}})
	if leader := resp.Topics[0].Partitions[0].Leader; leader != 1 {
		t.Errorf("the leader is %d, want 1", leader)
	}
}

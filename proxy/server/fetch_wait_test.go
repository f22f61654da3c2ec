package server

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// The expected waits are those of KafkaApis.handleFetchRequest and ReplicaManager.fetchMessages. e2e/protocol compares them with a
// running Kafka.
func TestFetchWaitsAsInKafka(t *testing.T) {
	const wait = 3 * time.Second
	idle, offsets := fetchPart{name: "orders"}, fetchPart{name: proxy.OffsetsTopic, partition: 1}
	unknownTopic, unknownPartition, ledElsewhere := fetchPart{name: "deleted"}, fetchPart{name: "orders", partition: 9}, fetchPart{name: "orders", partition: 1}
	simulate(t, func(t *testing.T, on network) {
		f := newFixtureOn(t, on, nil)
		f.createTopic("orders", 2, nil)
		f.cluster.setLeader("orders", 1, 2)
		c := f.dial()
		for _, tc := range []struct {
			parts []fetchPart
			waits bool
		}{
			{[]fetchPart{idle, unknownTopic}, true},
			{[]fetchPart{idle, unknownPartition}, true},
			{[]fetchPart{idle, offsets}, true},
			{[]fetchPart{idle, ledElsewhere, unknownTopic}, false},
			{[]fetchPart{unknownTopic, unknownPartition}, false},
		} {
			for _, version := range []int16{11, 12, 13, 18} {
				began := time.Now()
				resp := do[*kmsg.FetchResponse](c, version, f.withIDs(fetchOf(wait, tc.parts...)))
				partitions := 0
				for _, topic := range resp.Topics {
					partitions += len(topic.Partitions)
				}
				if took := time.Since(began); took >= wait != tc.waits || partitions != len(tc.parts) {
					t.Errorf("v%d, %+v: %d partitions after %s", version, tc, partitions, took)
				}
			}
		}
	})
}

func TestWaitBesideADeletedTopicEndsLikeAnyOther(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("orders", 1, nil)
	c := f.dial()
	poll := func(offset int64, event func()) map[[16]byte]string {
		req := f.withIDs(fetchOf(longPoll, fetchPart{name: "orders", offset: offset}, fetchPart{name: "deleted"}))
		req.SetVersion(13)
		corr := c.send(req)
		f.waitUpstream(1)
		event()
		return outcomes(t, receive[*kmsg.FetchResponse](c, corr, req))
	}

	if got := poll(0, func() { f.fill("orders", 0, "a") }); got[f.idOf("orders")] != "[0: 1 batches]" || got[unknownID] != "[0: UNKNOWN_TOPIC_ID]" {
		t.Errorf("after a new record: %v", got)
	}
	if got := poll(1, func() { f.cluster.setLeader("orders", 0, 2) }); got[f.idOf("orders")] != "[0: NOT_LEADER_FOR_PARTITION]" {
		t.Errorf("after a change of leader: %v", got)
	}
}

package server

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/rights"
)

// moveToNode2 lets node 2 lead partition 0 of the adopted topic orders in epoch 9, and then applies a change.
func (f *fixture) moveToNode2(change func(*proxy.View, *proxy.Partition)) {
	f.cluster.update(func(v *proxy.View) {
		orders := *v.Topics.Named("orders")
		orders.Epochs, orders.Partitions = []int32{4}, []proxy.Partition{{Leader: 2, EpochRise: 5}}
		v.Topics.Put(&orders)
		v.Contact = proxy.InTouch
		v.Nodes[1].Alive = true
		v.Nodes[1].Listeners = map[string]proxy.Endpoint{testListener: {Host: "two", Port: 2}, "OTHER": {Host: "inside", Port: 3}}
		change(v, &orders.Partitions[0])
	})
}

const (
	noHint    = "error 6, leader -1, epoch -1, at []"
	rightHint = "error 6, leader 2, epoch 9, at [2 two:2 r2]"
)

func describeHint(code int16, leader, epoch int32, brokers []kmsg.FetchResponseBroker) string {
	at := each(brokers, func(b kmsg.FetchResponseBroker) string {
		return fmt.Sprintf("%d %s:%d %s", b.NodeID, b.Host, b.Port, *b.Rack)
	})
	return fmt.Sprintf("error %d, leader %d, epoch %d, at %v", code, leader, epoch, at)
}

func fetchHint(resp *kmsg.FetchResponse) string {
	p := resp.Topics[0].Partitions[0]
	return describeHint(p.ErrorCode, p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch, resp.Brokers)
}

func produceHint(resp *kmsg.ProduceResponse) string {
	p := resp.Topics[0].Partitions[0]
	brokers := each(resp.Brokers, func(b kmsg.ProduceResponseBroker) kmsg.FetchResponseBroker { return kmsg.FetchResponseBroker(b) })
	return describeHint(p.ErrorCode, p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch, brokers)
}

func TestHintsNameOnlyALeaderThatServes(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	c := f.dial()
	for _, tc := range []struct {
		name           string
		change         func(*proxy.View, *proxy.Partition)
		produce, fetch int16
		want           string
	}{
		{"the first versions", func(*proxy.View, *proxy.Partition) {}, 10, 16, rightHint},
		{"the newest versions", func(*proxy.View, *proxy.Partition) {}, 13, 18, rightHint},
		{"older versions", func(*proxy.View, *proxy.Partition) {}, 9, 15, noHint},
		{"no leader", func(_ *proxy.View, p *proxy.Partition) { p.Leader = -1 }, 10, 16, noHint},
		{"a partition that is being created", func(_ *proxy.View, p *proxy.Partition) { p.Leader, p.NextLeader = -1, 2 }, 10, 16, noHint},
		{"constant epochs", func(_ *proxy.View, p *proxy.Partition) { p.EpochRise = 0 }, 10, 16, noHint},
		{"a hidden leader", func(v *proxy.View, _ *proxy.Partition) { v.Nodes[1].Alive = false }, 10, 16, noHint},
		{"a leader without the listener", func(v *proxy.View, _ *proxy.Partition) { delete(v.Nodes[1].Listeners, testListener) }, 10, 16, noHint},
		{"a node that is cut off", func(v *proxy.View, _ *proxy.Partition) { v.Contact = proxy.CutOff }, 10, 16, noHint},
	} {
		f.moveToNode2(tc.change)
		produce := produceTo("orders", 0, batchOf("a"))
		produce.Topics[0].TopicID = f.idOf("orders")
		if got := produceHint(do[*kmsg.ProduceResponse](c, tc.produce, produce)); got != tc.want {
			t.Errorf("%s: Produce has %s", tc.name, got)
		}
		if got := fetchHint(do[*kmsg.FetchResponse](c, tc.fetch, f.withIDs(fetchOf(longPoll, fetchPart{name: "orders"})))); got != tc.want {
			t.Errorf("%s: Fetch has %s", tc.name, got)
		}
	}
}

func TestLongPollEndsWithAHint(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("orders", 1, nil)
	c, req := f.dial(), f.withIDs(fetchOf(longPoll, fetchPart{name: "orders"}))
	req.SetVersion(17)
	corr := c.send(req)
	f.waitUpstream(1)
	f.moveToNode2(func(*proxy.View, *proxy.Partition) {})
	if got := fetchHint(receive[*kmsg.FetchResponse](c, corr, req)); got != rightHint {
		t.Error(got)
	}
}

// A client whose permission is not known gets NOT_LEADER_OR_FOLLOWER too.
func TestNoHintWithoutAKnownPermission(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	f.moveToNode2(func(*proxy.View, *proxy.Partition) {})
	f.broker.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
		f.broker.KeepControl()
		return stubMetadata(req.(*kmsg.MetadataRequest), -1, rights.NoOperations), nil, true
	})

	c := f.dial()
	if got := produceHint(do[*kmsg.ProduceResponse](c, 10, produceTo("orders", 0, batchOf("a")))); got != noHint {
		t.Errorf("Produce has %s", got)
	}
	if got := fetchHint(do[*kmsg.FetchResponse](c, 16, f.withIDs(fetchOf(0, fetchPart{name: "orders"})))); got != noHint {
		t.Errorf("Fetch has %s", got)
	}
}

// librdkafka 2.4.0 to 2.6.1 accept a leader only in an epoch above the last one that they were shown.
func TestEpochOfAPartitionWithoutALeader(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	for software, want := range map[string][]int32{"apache-kafka-java": {9, 9, 9, 4}, "confluent-kafka-python": {9, 8, 8, 4}, "ClickHouse": {9, 8, 8, 4}} {
		c := f.dialAs(3, software)
		var got []int32
		for _, change := range []func(*proxy.View, *proxy.Partition){
			func(*proxy.View, *proxy.Partition) {},
			func(_ *proxy.View, p *proxy.Partition) { p.Leader = -1 },
			func(v *proxy.View, _ *proxy.Partition) { v.Nodes[1].Alive = false },
			func(_ *proxy.View, p *proxy.Partition) { p.Leader, p.EpochRise = -1, 0 },
		} {
			f.moveToNode2(change)
			got = append(got, do[*kmsg.MetadataResponse](c, 12, &kmsg.MetadataRequest{}).Topics[0].Partitions[0].LeaderEpoch)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s is shown the epochs %v, want %v", software, got, want)
		}
	}
}

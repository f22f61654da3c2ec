package server

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/quota"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// firstTopicID is that of the first topic that a test creates.
var firstTopicID = [16]byte{1, 15: 1}

type acknowledged = kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch

func ackOf(first, last int64, types ...int8) acknowledged {
	return acknowledged{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

func shareFetchOf(epoch, partition int32, acks ...acknowledged) *kmsg.ShareFetchRequest {
	return &kmsg.ShareFetchRequest{Version: 2, GroupID: new(secretGroup), MemberID: new("m"), ShareSessionEpoch: epoch, MaxRecords: 10, BatchSize: 1, MaxBytes: 1 << 20,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: firstTopicID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: partition, AcknowledgementBatches: acks}}}}}
}

func (f *fixture) sessionsHeard(want ...string) {
	f.t.Helper()
	eventually(f.t, fmt.Sprint("the sessions to hear ", want), func() bool { return slices.Equal(f.cluster.coordinated().shared.Get(), want) })
}

func TestShareSessionEpochs(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("jobs", 2, nil)
	c, forgets, full, unknown := f.dial(), shareFetchOf(2, 0, ackOf(1, 2, 1, 3)), shareFetchOf(0, 0), shareFetchOf(4, 0)
	forgets.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: firstTopicID, Partitions: []int32{0}}}
	full.GroupID, unknown.Topics[0].TopicID = new("one too many"), [16]byte{9}
	for i, step := range []struct {
		req  *kmsg.ShareFetchRequest
		want string // the error of the whole, then each partition's: number, error, ranges, records
	}{
		{shareFetchOf(1, 0), "122"},
		{shareFetchOf(0, 0, ackOf(1, 1, 1)), "42"},
		{full, "133"},
		{shareFetchOf(0, 0), "0 [0 0 2 2]"},
		{shareFetchOf(7, 0, ackOf(1, 1, 1)), "123"},
		{shareFetchOf(1, 1), "0 [0 0 2 2]"},
		{forgets, "0 [0 0 0 0]"},
		{shareFetchOf(3, 1), "0"},
		{unknown, "0 [0 100 0 0]"},
		{shareFetchOf(0, 5), "0 [5 3 0 0]"},
		{shareFetchOf(-1, 0, ackOf(7, 9, 2)), "0 [5 3 0 0] [0 0 0 0]"},
		{shareFetchOf(1, 0), "122"},
	} {
		resp := do[*kmsg.ShareFetchResponse](c, 2, step.req)
		got := fmt.Sprint(resp.ErrorCode)
		for _, topic := range resp.Topics {
			for _, p := range topic.Partitions {
				records := int32(0)
				if len(p.Records) > 0 {
					records = kafkawire.Batch(p.Records).Count()
				}
				got += fmt.Sprint(" ", []any{p.Partition, p.ErrorCode, len(p.AcquiredRecords), records})
				if p.CurrentLeader.LeaderID != -1 {
					t.Errorf("step %d names a leader", i)
				}
			}
		}
		if got != step.want {
			t.Errorf("step %d: %s, want %s", i, got, step.want)
		}
	}
	f.sessionsHeard("[{{1 2} 1} {{2 3} 3}]", "[{{7 10} 2}]", "closed")
}

func TestBadAcknowledgementsChangeNothing(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("jobs", 1, nil)
	c := f.dial()
	do[*kmsg.ShareFetchResponse](c, 2, shareFetchOf(0, 0))
	for i, acks := range [][]acknowledged{{ackOf(2, 1, 1)}, {ackOf(-1, 1, 1)}, {ackOf(0, math.MaxInt64, 1)}, {ackOf(math.MinInt64, math.MaxInt64-1, 1)}, {ackOf(1, 2)},
		{ackOf(1, 3, 1, 1)}, {ackOf(1, 1, 5)}, {ackOf(1, 1, -1)}, {ackOf(1, 1, 4)}, {ackOf(1, 2, 1), ackOf(2, 3, 1)}, {ackOf(5, 6, 1), ackOf(1, 2, 1)}} {
		if p := do[*kmsg.ShareFetchResponse](c, 2, shareFetchOf(int32(i+1), 0, acks...)).Topics[0].Partitions[0]; p.AcknowledgeErrorCode != kerr.InvalidRequest.Code {
			t.Errorf("%v: code %d", acks, p.AcknowledgeErrorCode)
		}
	}
	f.sessionsHeard()
}

func TestWaitingShareFetchEnds(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("jobs", 2, nil)
	c := f.dial()
	for epoch := range int32(2) {
		req := shareFetchOf(epoch, 1)
		req.MaxWaitMillis = math.MaxInt32
		c.send(req)
	}
	f.sessionsHeard("waits", "waits")
	c.nc.Close()
	f.sessionsHeard("waits", "waits", "closed")
}

// A consumer asks again at once, so a lasting error beside an idle partition must not end the wait.
func TestWhichShareFetchesKeepTheirWait(t *testing.T) {
	const idle, ledElsewhere, unknown = 1, 2, 9
	topic := func(id [16]byte, partitions ...int32) kmsg.ShareFetchRequestTopic {
		asked := kmsg.ShareFetchRequestTopic{TopicID: id}
		for _, p := range partitions {
			asked.Partitions = append(asked.Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: p})
		}
		return asked
	}
	type topics = []kmsg.ShareFetchRequestTopic

	for name, test := range map[string]struct {
		topics topics
		waits  bool
	}{
		"beside an unknown topic":           {topics{topic(firstTopicID, idle), topic([16]byte{9}, 0)}, true},
		"beside an unknown partition":       {topics{topic(firstTopicID, idle, unknown)}, true},
		"beside a partition that has moved": {topics{topic(firstTopicID, idle, ledElsewhere)}, false},
		"only an unknown partition":         {topics{topic(firstTopicID, unknown)}, false},
		"no partition":                      {nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, noAuthorizer)
			f.createTopic("jobs", 3, nil)
			f.cluster.setLeader("jobs", ledElsewhere, 2)
			c, req := f.dial(), shareFetchOf(0, idle)
			req.Topics, req.MaxWaitMillis = test.topics, math.MaxInt32

			corr := c.send(req)
			if test.waits {
				f.sessionsHeard("waits")
				return
			}
			if resp := receive[*kmsg.ShareFetchResponse](c, corr, req); resp.ErrorCode != 0 {
				t.Errorf("code %d", resp.ErrorCode)
			}
		})
	}
}

func TestShareConsumerAboveItsQuota(t *testing.T) {
	table := quota.NewTable(map[kafkawire.Quota]float64{{ClientIs: kafkawire.NameDefault, Key: "consumer_byte_rate"}: 0.01})
	f := newFixture(t, func(c *Config) { noAuthorizer(c); c.Quotas = func() *quota.Table { return table } })
	f.createTopic("jobs", 1, nil)
	c := f.dial()
	if first := do[*kmsg.ShareFetchResponse](c, 2, shareFetchOf(0, 0)); first.ThrottleMillis != 0 || len(first.Topics[0].Partitions[0].Records) == 0 {
		t.Fatalf("%+v", first)
	}
	if next := do[*kmsg.ShareFetchResponse](c, 2, shareFetchOf(1, 0, ackOf(1, 2, 1))); next.ThrottleMillis == 0 || len(next.Topics[0].Partitions[0].Records) > 0 {
		t.Errorf("%+v", next)
	}
	f.sessionsHeard("[{{1 3} 1}]")
}

func TestProduceByTopicID(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("jobs", 1, nil)
	c, req := f.dial(), produceTo("", 0, batchOf("a"))
	req.Topics = append(req.Topics, req.Topics[0])
	req.Topics[1].TopicID = [16]byte{9}
	answers := func(want map[[16]byte]int16) {
		t.Helper()
		got := make(map[[16]byte]int16)
		for _, topic := range do[*kmsg.ProduceResponse](c, 13, req).Topics {
			got[topic.TopicID] = topic.Partitions[0].ErrorCode
		}
		if !maps.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
	}
	answers(map[[16]byte]int16{firstTopicID: 0, {9}: kerr.UnknownTopicID.Code})
	f.cluster.update(func(v *proxy.View) { // it is another topic now, and a third may be adopted
		again := *v.Topics.Named("jobs")
		again.KafkaID = [16]byte{9}
		v.Topics, v.Adoption.Unlisted = proxy.TopicsOf(&again), true
	})
	answers(map[[16]byte]int16{firstTopicID: kerr.NotLeaderForPartition.Code, {9}: 0})
}

func TestOffsetsTopic(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic(secretTopic, 1, nil)
	f.fill(secretTopic, 0, "a")
	c := f.dial()
	do[*kmsg.OffsetCommitResponse](c, 8, commitTo("g"))
	if shown := do[*kmsg.MetadataResponse](c, 12, &kmsg.MetadataRequest{}).Topics[0]; *shown.Topic != proxy.OffsetsTopic || !shown.IsInternal || shown.Partitions[0].Leader != 1 {
		t.Errorf("%+v", shown)
	}
	both := fetchOf(time.Millisecond, fetchPart{name: proxy.OffsetsTopic}, fetchPart{name: secretTopic})
	if got := do[*kmsg.FetchResponse](c, 12, both).Topics; len(got) != 2 || len(got[0].Partitions[0].RecordBatches) == 0 || len(got[1].Partitions[0].RecordBatches) == 0 {
		t.Errorf("%+v", got)
	}
	if p := do[*kmsg.ProduceResponse](c, 9, produceTo(proxy.OffsetsTopic, 0, batchOf("a"))).Topics[0].Partitions[0]; p.ErrorCode != kerr.InvalidTopicException.Code {
		t.Errorf("a write: %+v", p)
	}
	own := commitTo("g")
	own.Topics[0].Topic = proxy.OffsetsTopic
	if p := do[*kmsg.OffsetCommitResponse](c, 8, own).Topics[0].Partitions[0]; p.ErrorCode != 0 {
		t.Errorf("its reader's commit: %+v", p)
	}
	f.cluster.update(func(v *proxy.View) { v.Coordinator = 2 })
	if p := do[*kmsg.FetchResponse](c, 12, both).Topics[1].Partitions[0]; p.ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("another node coordinates: %+v", p)
	}
}

func groupConfigOf(name string, value *string) *kmsg.IncrementalAlterConfigsRequest {
	edit := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: value}
	if value == nil {
		edit.Op = kmsg.IncrementalAlterConfigOpDelete
	}
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: secretGroup, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{edit}}}}
}

func TestGroupConfigs(t *testing.T) {
	const name = "share.delivery.count.limit"
	c := newFixture(t, noAuthorizer).dial()
	for _, step := range []struct {
		value *string
		want  string
	}{{new(" 3"), "0 3 8"}, {new("11"), "40 3 8"}, {nil, "0 5 5"}} {
		code := do[*kmsg.IncrementalAlterConfigsResponse](c, 1, groupConfigOf(name, step.value)).Resources[0].ErrorCode
		shown := do[*kmsg.DescribeConfigsResponse](c, 4, &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: secretGroup, ConfigNames: []string{name}}}}).Resources[0].Configs[0]
		if got := fmt.Sprintf("%d %s %d", code, *shown.Value, shown.Source); got != step.want {
			t.Errorf("code, value and source are %s, want %s", got, step.want)
		}
	}
}

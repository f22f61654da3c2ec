package server

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
)

const brokerProducer = int64(1)<<62 + 5

func readCommitted(req *kmsg.FetchRequest) *kmsg.FetchRequest {
	req.IsolationLevel = kafkawire.ReadCommitted
	return req
}

// openAt gives partition 0 of orders an open transaction in the state machine.
func (f *fixture) openAt(offset int64) {
	p := f.cluster.View().Topics.Named("orders").At(0)
	f.transactions.behave(func() { f.transactions.stable = map[proxy.TopicPartition]int64{p: offset} })
}

// brokerShows makes the broker respond to read_committed with what the result holds, for each partition.
func (f *fixture) brokerShows(p kmsg.FetchResponseTopicPartition) *atomic.Pointer[kmsg.FetchResponseTopicPartition] {
	shown := new(atomic.Pointer[kmsg.FetchResponseTopicPartition])
	shown.Store(&p)
	f.answer(kmsg.Fetch, func(req kmsg.Request) kmsg.Response {
		if req.(*kmsg.FetchRequest).IsolationLevel != kafkawire.ReadCommitted {
			return nil
		}
		resp := req.ResponseKind().(*kmsg.FetchResponse)
		for _, t := range req.(*kmsg.FetchRequest).Topics {
			resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{Topic: t.Topic, Partitions: []kmsg.FetchResponseTopicPartition{*shown.Load()}})
		}
		return resp
	})
	return shown
}

func partitionWith(stable, end int64, records []byte) kmsg.FetchResponseTopicPartition {
	p := kmsg.NewFetchResponseTopicPartition()
	p.LastStableOffset, p.HighWatermark, p.LogStartOffset, p.RecordBatches = stable, end, 0, records
	return p
}

// Where the node responds without the broker, an open transaction ends what read_committed may read.
func TestNodeTellsTheStableOffset(t *testing.T) {
	f := newRacks(t, nil)
	f.openAt(1)
	orders, c := partitionKey{"orders", 0}, f.dial()
	if p := fetched(do[*kmsg.FetchResponse](c, 12, withRack("r2", readCommitted(fetchOf(0, fetchPart{name: "orders"})))))[orders]; p.PreferredReadReplica != 2 || p.LastStableOffset != 1 || p.HighWatermark != 3 {
		t.Errorf("sent to a follower: %+v", p)
	}
	for stable, want := range map[int64]string{1: "0 1 3", -1: "6 -1 -1"} {
		f.openAt(stable)
		f.cluster.setLeader("other", 0, 1)
		req := readCommitted(fetchOf(longPoll, fetchPart{name: "orders", offset: 3}, fetchPart{name: "other", offset: 1}))
		corr := c.send(req)
		f.waitUpstream(1)
		f.cluster.setLeader("other", 0, 2)
		if p := fetched(receive[*kmsg.FetchResponse](c, corr, req))[orders]; fmt.Sprint(p.ErrorCode, p.LastStableOffset, p.HighWatermark) != want {
			t.Errorf("a poll that ends with another partition's leadership: %+v, want %s", p, want)
		}
	}
}

// At the stable offset read_committed is told where the log ends for it, so a majority must confirm that.
func TestLinearizableReadsAtTheStableOffset(t *testing.T) {
	f := newRacks(t, func(c *Config) { c.LinearizableReads = true })
	f.openAt(1)
	f.cluster.behave(func() { f.cluster.reads.deposed = map[uint64]bool{1: true} })
	c := f.dial()
	at := func(offset int64) *kmsg.FetchRequest { return fetchOf(0, fetchPart{name: "orders", offset: offset}) }
	for req, want := range map[kmsg.Request]int16{at(1): 0, readCommitted(at(0)): 0, readCommitted(at(1)): kerr.NotLeaderForPartition.Code} {
		if code := codeOfAnswer(c, req); code != want {
			t.Errorf("%+v: code %d, want %d", req, code, want)
		}
	}
}

// Markers and aborted transactions reach the client on every path of a response, of a leader and of a follower.
func TestAbortedTransactionsReachTheClient(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	f.createTopic("kept", 1, map[string]string{"cleanup.policy": "compact"})
	f.followed()
	data := transactionalBatch(brokerProducer, 8, strings.Repeat("large enough to be streamed", 20_000))
	marker := kafkawire.AppendMarker(nil, brokerProducer, 15, false)
	filler := kafkawire.AppendFiller(nil, 5, brokerProducer+1, 0, 0)
	p := partitionWith(7, 9, slices.Concat(data, marker, filler))
	p.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{{ProducerID: brokerProducer}}
	f.brokerShows(p)
	want := slices.Concat(data, marker) // with leader epoch 0
	kafkawire.ShowBatches(want)
	c := f.dial()
	for _, topics := range [][]string{{"orders"}, {"kept"}, {"orders", "kept"}, {"kept", "unknown", "orders"}} {
		for _, version := range []int16{11, 12} {
			req := withRack("r1", readCommitted(fetchOf(0, each(topics, func(name string) fetchPart { return fetchPart{name: name} })...)))
			for key, got := range fetched(do[*kmsg.FetchResponse](c, version, req)) {
				if key.topic == "unknown" {
					continue
				}
				if got.ErrorCode != 0 || got.LastStableOffset != 7 || len(got.AbortedTransactions) != 1 || got.AbortedTransactions[0].ProducerID != brokerProducer || !bytes.HasPrefix(got.RecordBatches, want) {
					t.Errorf("v%d, %s of %v: code %d, stable offset %d, aborted %+v", version, key.topic, topics, got.ErrorCode, got.LastStableOffset, got.AbortedTransactions)
				} else if all := spans(t, got.RecordBatches); key.topic == "kept" && len(all) != 2 {
					t.Errorf("v%d of %v: the filler is among the batches %v", version, topics, all)
				}
			}
		}
	}
}

func TestStableOffsetIsNewsInASession(t *testing.T) {
	f := transactionFixture(t, nil)
	c := f.openSession(12, "orders", 1)
	shown := f.brokerShows(partitionWith(0, 9, []byte{}))
	poll := func(what string, want news) *kmsg.FetchResponse {
		resp := do[*kmsg.FetchResponse](c.rawClient, 12, c.next(readCommitted(fetchOf(0))))
		c.check(what, resp, want)
		return resp
	}
	poll("an open transaction", news{0: 0})
	poll("still open", news{})
	shown.Store(new(partitionWith(4, 9, []byte{})))
	poll("another stable offset", news{0: 0})
	aborted := partitionWith(4, 9, transactionalBatch(brokerProducer, 0, "a"))
	aborted.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{{ProducerID: brokerProducer}}
	shown.Store(&aborted)
	if got := fetched(poll("aborted records", news{0: withRecords}))[partitionKey{"orders", 0}]; len(got.AbortedTransactions) != 1 {
		t.Errorf("%+v", got)
	}
}

// The broker may still have the beginning of an open transaction that the cluster has deleted.
func TestStableOffsetIsNotBelowTheLogStart(t *testing.T) {
	f := transactionFixture(t, nil)
	f.cluster.behave(func() { f.cluster.reads.starts = map[proxy.TopicPartition]int64{{Topic: 1}: 4} })
	f.brokerShows(partitionWith(2, 9, []byte{}))
	f.answer(kmsg.ListOffsets, func(req kmsg.Request) kmsg.Response {
		resp := client.CodeResponse(req, 0).(*kmsg.ListOffsetsResponse)
		resp.Topics[0].Partitions[0].Offset = map[int8]int64{0: 9, 1: 2}[req.(*kmsg.ListOffsetsRequest).IsolationLevel]
		return resp
	})
	c, at := f.dial(), fetchPart{name: "orders", offset: 4}
	for _, version := range []int16{4, 12} {
		for _, parts := range [][]fetchPart{{at}, {at, {name: "unknown"}}} {
			if p := fetched(do[*kmsg.FetchResponse](c, version, readCommitted(fetchOf(0, parts...))))[partitionKey{"orders", 0}]; p.LastStableOffset != 4 || p.HighWatermark != 9 {
				t.Errorf("v%d, %d partitions: %+v", version, len(parts), p)
			}
		}
	}
	for isolation, want := range map[int8]int64{0: 9, 1: 4} {
		req := listOffsetsOf("orders", 0, latestTimestamp)
		req.IsolationLevel = isolation
		if p := do[*kmsg.ListOffsetsResponse](c, 7, req).Topics[0].Partitions[0]; p.Offset != want {
			t.Errorf("isolation %d: %+v, want offset %d", isolation, p, want)
		}
	}
}

func TestOffsetsThatATransactionHasStaged(t *testing.T) {
	f, c := groupFixture(t)
	catalog := f.cluster.coordinated()
	catalog.mu.Lock()
	catalog.staged = map[string][]proxy.CommittedOffset{"g": {
		{Topic: "orders", Offset: 5, Metadata: "m", Unstable: true}, {Topic: "orders", Partition: 1, Offset: -1, Unstable: true}, {Topic: "orders", Partition: 2, Offset: 6}}}
	catalog.mu.Unlock()
	for _, tc := range []struct {
		stable, all bool
		want        string
	}{
		{false, false, "[0=5m/0 1=-1/0 2=6/0]"}, {true, false, "[0=-1/88 1=-1/88 2=6/0]"},
		{false, true, "[0=5m/0 2=6/0]"}, {true, true, "[0=-1/88 2=6/0]"},
	} {
		req := &kmsg.OffsetFetchRequest{Group: "g", RequireStable: tc.stable, Groups: []kmsg.OffsetFetchRequestGroup{{Group: "g", MemberEpoch: -1}}}
		if !tc.all {
			req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0, 1, 2}}}
			req.Groups[0].Topics = []kmsg.OffsetFetchRequestGroupTopic{{Topic: "orders", Partitions: []int32{0, 1, 2}}}
		}
		for _, topics := range [][]kmsg.OffsetFetchResponseTopic{
			do[*kmsg.OffsetFetchResponse](c, 7, req).Topics, plainTopics(do[*kmsg.OffsetFetchResponse](c, 9, req).Groups[0].Topics),
		} {
			got := fmt.Sprint(each(topics[0].Partitions, func(p kmsg.OffsetFetchResponseTopicPartition) string {
				return fmt.Sprintf("%d=%d%s/%d", p.Partition, p.Offset, *p.Metadata, p.ErrorCode)
			}))
			if got != tc.want {
				t.Errorf("%+v: %s", tc, got)
			}
		}
	}
}

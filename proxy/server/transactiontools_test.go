package server

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/rights"
)

// threeTransactions are known to the coordinator, beside one that the client may not describe.
func threeTransactions(t *testing.T) (f *fixture, began time.Time) {
	f, began = transactionFixture(t, nil), time.Now().Add(-time.Hour)
	f.createTopic("hidden", 1, nil)
	f.mayUseIDs("old", "young", "done", "unknown", "")
	f.judge(map[string]int32{"orders": rights.Describe | rights.Read, "ghost": rights.Read})
	partitions := []proxy.TopicPartition{{Topic: 1, Partition: 1}, {Topic: 2}, {Topic: 99}, {Topic: 1}}
	f.transactions.behave(func() {
		f.transactions.ids = map[string]proxy.TransactionState{
			"old":    {ID: "old", State: "Ongoing", Producer: 1, Epoch: 4, Timeout: time.Minute, Began: began, Partitions: partitions},
			"young":  {ID: "young", State: "PrepareCommit", Producer: 2, Began: time.Now().Add(-time.Second)},
			"done":   {ID: "done", State: "CompleteAbort", Producer: 3},
			"hidden": {ID: "hidden", State: "Ongoing", Producer: 4, Began: began},
		}
	})
	return f, began
}

func TestListTransactions(t *testing.T) {
	f, _ := threeTransactions(t)
	c := f.dial()
	type request = kmsg.ListTransactionsRequest
	list := func(version int16, change func(*request)) string {
		req := kmsg.NewPtrListTransactionsRequest()
		change(req)
		resp := do[*kmsg.ListTransactionsResponse](c, version, req)
		return fmt.Sprint(resp.ErrorCode, resp.UnknownStateFilters, each(resp.TransactionStates, func(s kmsg.ListTransactionsResponseTransactionState) string {
			return fmt.Sprint(s.TransactionalID, "=", s.ProducerID)
		}))
	}
	all := func(*request) {}
	for i, tc := range []struct {
		version int16
		change  func(*request)
		want    string
	}{
		{0, all, "0 [] [done=3 old=1 young=2]"},
		{0, func(q *request) { q.StateFilters = []string{"Ongoing", "Dead", "ongoing", "ongoing"} }, "0 [ongoing] [old=1]"},
		{0, func(q *request) { q.StateFilters = []string{"none"} }, "0 [none] []"},
		{0, func(q *request) { q.ProducerIDFilters = []int64{2, 3, 4} }, "0 [] [done=3 young=2]"},
		{1, func(q *request) { q.DurationFilterMillis = 0 }, "0 [] [old=1 young=2]"},
		{1, func(q *request) { q.DurationFilterMillis = 1_800_000 }, "0 [] [old=1]"},
		{2, func(q *request) { q.TransactionalIDPattern = new("") }, "0 [] [done=3 old=1 young=2]"},
		{2, func(q *request) { q.TransactionalIDPattern = new("o.*|you") }, "0 [] [old=1]"},
		{2, func(q *request) { q.TransactionalIDPattern, q.ProducerIDFilters = new(".*n.*"), []int64{1, 2} }, "0 [] [young=2]"},
		{2, func(q *request) { q.TransactionalIDPattern = new("(") }, "128 [] []"},
		{2, func(q *request) { q.TransactionalIDPattern = new(strings.Repeat("x{1000}", 6)) }, "128 [] []"},
	} {
		if got := list(tc.version, tc.change); got != tc.want {
			t.Errorf("case %d: %s, want %s", i, got, tc.want)
		}
	}
	f.transactions.behave(func() { f.transactions.err = errors.New("no majority") })
	for coordinator, want := range map[int32]string{1: "14 [] []", -1: "14 [] []", 2: "0 [] []"} {
		f.cluster.update(func(v *proxy.View) { v.Coordinator = coordinator })
		if got := list(2, all); got != want {
			t.Errorf("coordinator %d: %s, want %s", coordinator, got, want)
		}
	}
}

// The catalog may have more ids than fit into a request to the broker.
func TestRightsOnManyIDsAreAskedInParts(t *testing.T) {
	f := newFixture(t, nil)
	ids := make(map[string]proxy.TransactionState)
	for i := range 100 {
		id := fmt.Sprintf("%030000d", i)
		ids[id] = proxy.TransactionState{ID: id}
	}
	asked := f.mayUseIDs(slices.Collect(maps.Keys(ids))...)
	f.transactions.behave(func() { f.transactions.ids = ids })
	if got := do[*kmsg.ListTransactionsResponse](f.dial(), 0, kmsg.NewPtrListTransactionsRequest()); len(got.TransactionStates) != 100 || asked.Load() != 3 {
		t.Errorf("%d ids after %d questions, code %d", len(got.TransactionStates), asked.Load(), got.ErrorCode)
	}
}

func TestDescribeTransactions(t *testing.T) {
	f, began := threeTransactions(t)
	c := f.dial()
	req := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"old", "done", "old", "unknown", "hidden", "", "\xff"}}
	want := []kmsg.DescribeTransactionsResponseTransactionState{
		{TransactionalID: "old", State: "Ongoing", TimeoutMillis: 60_000, StartTimestamp: began.UnixMilli(), ProducerID: 1, ProducerEpoch: 4,
			Topics: []kmsg.DescribeTransactionsResponseTransactionStateTopic{{Topic: "orders", Partitions: []int32{0, 1}}}},
		{TransactionalID: "done", State: "CompleteAbort", StartTimestamp: -1, ProducerID: 3},
		{TransactionalID: "unknown", ErrorCode: kerr.TransactionalIDNotFound.Code},
		{TransactionalID: "hidden", ErrorCode: kerr.TransactionalIDAuthorizationFailed.Code},
		{TransactionalID: "", ErrorCode: kerr.InvalidRequest.Code},
		{TransactionalID: "\xff", ErrorCode: kerr.TransactionalIDAuthorizationFailed.Code},
	}
	if got := do[*kmsg.DescribeTransactionsResponse](c, 0, req).TransactionStates; !reflect.DeepEqual(got, want) {
		t.Errorf("%+v\nwant %+v", got, want)
	}
	// An id is never called unknown by a node that cannot know.
	f.transactions.behave(func() { f.transactions.err = errors.New("no majority") })
	for _, coordinator := range []int32{1, 2, -1} {
		f.cluster.update(func(v *proxy.View) { v.Coordinator = coordinator })
		if got := codesOf(c, req); got != "16 16 16 53 42 53" {
			t.Errorf("coordinator %d: codes %s", coordinator, got)
		}
	}
}

func TestDescribeProducers(t *testing.T) {
	f, used := threeTransactions(t)
	f.transactions.behave(func() {
		f.transactions.producers = []proxy.ProducerState{{Producer: 1 << 40, Epoch: 2, LastSequence: 8, LastUsed: used, FirstOffset: 5}}
	})
	want := []kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
		{ProducerID: 1 << 40, ProducerEpoch: 2, LastSequence: 8, LastTimestamp: used.UnixMilli(), CoordinatorEpoch: -1, CurrentTxnStartOffset: 5}}
	f.cluster.setLeader("orders", 1, 2) // find-hanging asks each replica
	c := f.dial()
	for _, p := range do[*kmsg.DescribeProducersResponse](c, 0, producersOf("orders", 0, 1)).Topics[0].Partitions {
		if p.ErrorCode != 0 || !reflect.DeepEqual(p.ActiveProducers, want) {
			t.Errorf("%+v", p)
		}
	}
	f.cluster.update(func(v *proxy.View) {
		orders := *v.Topics.Named("orders")
		orders.Partitions = []proxy.Partition{orders.Partitions[0], {Leader: 2, Replicas: []int32{2, 3}}}
		v.Topics.Put(&orders)
	})
	for topic, want := range map[string]string{"orders": "0 6 3", "ghost": "3 3 3", "hidden": "29 29 29", "a b": "17 17 17"} {
		if got := codesOf(c, producersOf(topic, 0, 1, 2)); got != want {
			t.Errorf("%s: codes %s, want %s", topic, got, want)
		}
	}
}

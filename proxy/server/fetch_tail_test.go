package server

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// tailFixture has a partition with one record on the broker, and two in its tail, so the high watermark shows who has served a Fetch.
func tailFixture(t *testing.T, configure func(*Config)) (*fixture, proxy.TopicPartition) {
	f := newFixture(t, configure)
	f.createTopic("orders", 1, nil)
	f.fill("orders", 0, "a")
	p := f.cluster.View().Topics.Named("orders").At(0)
	f.cluster.setTail(p, []kafkawire.Batch{batchOf("a", "b")})
	return f, p
}

const endOfBroker, endOfTail = 1, 2

func TestOnlyPlainResponsesComeFromMemory(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*kmsg.FetchRequest)
		want   int64
	}{
		"at the end":          {func(*kmsg.FetchRequest) {}, endOfTail},
		"a partition's limit": {func(r *kmsg.FetchRequest) { r.Topics[0].Partitions[0].PartitionMaxBytes = 10 }, endOfBroker},
		"the request's limit": {func(r *kmsg.FetchRequest) { r.MaxBytes = 10 }, endOfBroker},
		"an unknown topic": {func(r *kmsg.FetchRequest) {
			r.Topics = append(r.Topics, fetchOf(0, fetchPart{name: "unknown"}).Topics...)
		}, endOfBroker},
	} {
		f, _ := tailFixture(t, nil)
		req := fetchOf(0, fetchPart{name: "orders"})
		c.change(req)
		if p := fetched(do[*kmsg.FetchResponse](f.dial(), 12, req))[partitionKey{"orders", 0}]; p.ErrorCode != 0 || p.HighWatermark != c.want {
			t.Errorf("%s: code %d, high watermark %d", name, p.ErrorCode, p.HighWatermark)
		}
	}
}

func TestPollInMemoryEnds(t *testing.T) {
	for name, c := range map[string]struct {
		event func(*fixture, proxy.TopicPartition)
		code  int16
		end   int64
	}{
		"at a record": {func(f *fixture, p proxy.TopicPartition) {
			f.cluster.setTail(p, []kafkawire.Batch{batchOf("a", "b", "c")})
		}, 0, 3},
		"at a record that only the broker has": {func(f *fixture, p proxy.TopicPartition) {
			f.fill("orders", 0, "b", "c", "d")
			f.cluster.setTail(p, nil)
		}, 0, 4},
		"when another node leads": {func(f *fixture, _ proxy.TopicPartition) {
			f.cluster.setLeader("orders", 0, 2)
		}, kerr.NotLeaderForPartition.Code, -1},
	} {
		f, p := tailFixture(t, nil)
		conn, req := f.dial(), fetchOf(longPoll, fetchPart{name: "orders", offset: endOfTail})
		id := conn.send(req)
		eventually(t, "the poll to wait", func() bool { return f.cluster.watchers() == 1 })

		c.event(f, p)
		got := fetched(receive[*kmsg.FetchResponse](conn, id, req))[partitionKey{"orders", 0}]
		if got.ErrorCode != c.code || got.HighWatermark != c.end || c.code == 0 && len(got.RecordBatches) == 0 || f.cluster.watchers() != 0 {
			t.Errorf("%s: code %d, high watermark %d, %d bytes", name, got.ErrorCode, got.HighWatermark, len(got.RecordBatches))
		}
	}
}

func TestPollInMemoryEndsWithItsConnection(t *testing.T) {
	f, _ := tailFixture(t, nil)
	conn := f.dial()
	conn.send(fetchOf(longPoll, fetchPart{name: "orders", offset: endOfTail}))
	eventually(t, "the poll to wait", func() bool { return f.cluster.watchers() == 1 })

	conn.nc.Close()
	eventually(t, "the poll to end", func() bool { return f.cluster.watchers() == 0 })
}

func TestBrokerThatIsBehindIsNotRead(t *testing.T) {
	f, p := tailFixture(t, nil)
	f.cluster.setTail(p, nil)
	f.cluster.tailsMu.Lock()
	f.cluster.behind = true
	f.cluster.tailsMu.Unlock()

	conn := f.dial()
	fetch := fetched(do[*kmsg.FetchResponse](conn, 12, fetchOf(0, fetchPart{name: "orders"})))[partitionKey{"orders", 0}]
	latest := &kmsg.ListOffsetsRequest{ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: "orders",
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: latestTimestamp}}}}}
	listed := do[*kmsg.ListOffsetsResponse](conn, 5, latest).Topics[0].Partitions[0]
	if want := kerr.NotLeaderForPartition.Code; fetch.ErrorCode != want || listed.ErrorCode != want {
		t.Errorf("Fetch has code %d, and ListOffsets %d", fetch.ErrorCode, listed.ErrorCode)
	}
}

func TestPollInMemoryGoesToTheBrokerBeforeTheNextRequest(t *testing.T) {
	f, _ := tailFixture(t, nil)
	f.fill("orders", 0, "b")
	conn, req := f.dial(), fetchOf(longPoll, fetchPart{name: "orders", offset: endOfTail})
	id := conn.send(req)
	eventually(t, "the poll to wait", func() bool { return f.cluster.watchers() == 1 })

	conn.send(fetchOf(0, fetchPart{name: "orders"}))
	f.waitUpstream(1)
	f.fill("orders", 0, "c")
	if got := fetched(receive[*kmsg.FetchResponse](conn, id, req))[partitionKey{"orders", 0}]; got.HighWatermark != 3 {
		t.Errorf("code %d, high watermark %d", got.ErrorCode, got.HighWatermark)
	}
}

func TestValidationEndsThePollsAroundIt(t *testing.T) {
	f, p := tailFixture(t, nil)
	conn, poll, validation := f.dial(), fetchOf(longPoll, fetchPart{name: "orders", offset: endOfTail}), endOfEpochRequest(-1)
	wantEnd := func(which string, id int32, end int64) {
		if got := fetched(receive[*kmsg.FetchResponse](conn, id, poll))[partitionKey{"orders", 0}]; got.ErrorCode != 0 || got.HighWatermark != end {
			t.Errorf("%s: code %d, high watermark %d", which, got.ErrorCode, got.HighWatermark)
		}
	}
	before := conn.send(poll)
	validated := conn.send(validation)
	wantEnd("the poll before it", before, endOfTail)
	receive[*kmsg.OffsetForLeaderEpochResponse](conn, validated, validation)
	wantEnd("the poll after it", conn.send(poll), endOfTail)

	later := conn.send(poll)
	watch.Pause(t.Context(), 3*pollAfterValidation)
	f.cluster.setTail(p, []kafkawire.Batch{batchOf("a", "b", "c")})
	wantEnd("a later poll, which waits for its record", later, 3)
}

func TestPollInMemoryEndsWhenTheClientBreaksTheProtocol(t *testing.T) {
	f, _ := tailFixture(t, nil)
	conn, req := f.dial(), fetchOf(longPoll, fetchPart{name: "orders", offset: endOfTail})
	id := conn.send(req)
	eventually(t, "the poll to wait", func() bool { return f.cluster.watchers() == 1 })

	conn.write([]byte{0, 0, 0, 10, 0x7f, 0, 0, 0, 0, 0, 0, 9, 0xff, 0xff}) // an unknown API
	receive[*kmsg.FetchResponse](conn, id, req)
	conn.closed()
}

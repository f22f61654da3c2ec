package server

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// TestPollEndsWithLeadership: a poll over two partitions ends when one moves. The other has no
// error, and its log end offset as the high watermark.
func TestPollEndsWithLeadership(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 2, nil)
	f.fill("orders", 1, "a", "b")
	c, other := f.dial(), f.dial()
	req := fetchOf(longPoll, fetchPart{name: "orders"}, fetchPart{name: "orders", partition: 1, offset: 2})
	corr := c.send(req)
	otherReq := fetchOf(longPoll, fetchPart{name: "orders", partition: 1, offset: 2})
	other.send(otherReq)
	f.waitUpstream(2)
	f.cluster.setLeader("orders", 0, 2)
	got := fetched(receive[*kmsg.FetchResponse](c, corr, req))
	if p := got[partitionKey{"orders", 0}]; p.ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("lost partition: code %d", p.ErrorCode)
	}
	if p := got[partitionKey{"orders", 1}]; p.ErrorCode != 0 || p.HighWatermark != 2 || len(p.RecordBatches) != 0 {
		t.Errorf("kept partition: code %d, high watermark %d, %d bytes", p.ErrorCode, p.HighWatermark, len(p.RecordBatches))
	}
	f.waitUpstream(1) // the poll of the kept partition alone goes on
	c.alive()
	f.fill("orders", 1, "c") // and ends when data comes
	receive[*kmsg.FetchResponse](other, other.corr, otherReq)
	// The connection dials the broker again for the next poll.
	resp := do[*kmsg.FetchResponse](c, 12, fetchOf(longPoll, fetchPart{name: "orders", partition: 1, offset: 2}))
	if p := fetched(resp)[partitionKey{"orders", 1}]; p.ErrorCode != 0 || len(p.RecordBatches) == 0 {
		t.Errorf("next poll: code %d, %d bytes", p.ErrorCode, len(p.RecordBatches))
	}
}

// TestPollSeesAViewThatChangedBeforeIt: the View changes after the handler has read it, and before
// the poll waits.
func TestPollSeesAViewThatChangedBeforeIt(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	f.cluster.behave(func() {
		lost := *f.cluster.view
		topic := *lost.Topics.Named("orders")
		topic.Partitions = []proxy.Partition{{Leader: 2}}
		lost.Topics = proxy.TopicsOf(&topic)
		f.cluster.next = &lost
	})
	got := fetched(do[*kmsg.FetchResponse](f.dial(), 12, fetchOf(longPoll, fetchPart{name: "orders"})))
	if code := got[partitionKey{"orders", 0}].ErrorCode; code != kerr.NotLeaderForPartition.Code {
		t.Errorf("code %d", code)
	}
}

// TestAnswerInDoubtIsNotPassedOn: when the broker responds, this node is not sure that it still
// leads. No new View announces that after a suspension.
func TestAnswerInDoubtIsNotPassedOn(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	c := f.dial()
	req := fetchOf(longPoll, fetchPart{name: "orders"})
	corr := c.send(req)
	f.waitUpstream(1)
	f.cluster.behave(func() {
		doubtful := *f.cluster.view
		topic := *doubtful.Topics.Named("orders")
		topic.Partitions = []proxy.Partition{{Leader: -1}}
		doubtful.Topics = proxy.TopicsOf(&topic)
		f.cluster.view = &doubtful
	})
	if res := f.producer.append(appendCall{topic: "orders", batch: batchOf("a")}); res.Code != 0 { // ends the poll
		t.Fatalf("append: code %d", res.Code)
	}
	got := fetched(receive[*kmsg.FetchResponse](c, corr, req))
	if p := got[partitionKey{"orders", 0}]; p.ErrorCode != kerr.NotLeaderForPartition.Code || len(p.RecordBatches) != 0 {
		t.Errorf("code %d, %d bytes", p.ErrorCode, len(p.RecordBatches))
	}
}

// TestPollEndsWithItsConnection: a client that breaks the protocol after a poll gets the poll's
// response at once. Then the connection ends.
func TestPollEndsWithItsConnection(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	c := f.dial()
	req := fetchOf(longPoll, fetchPart{name: "orders"})
	corr := c.send(req)
	f.waitUpstream(1)
	c.write(headerOnly(999, 0))
	got := fetched(receive[*kmsg.FetchResponse](c, corr, req))
	if code := got[partitionKey{"orders", 0}].ErrorCode; code != kerr.NotLeaderForPartition.Code {
		t.Errorf("code %d", code)
	}
	c.closed()
}

// TestPollEndsWhenTheTopicIsAnother: a topic that was deleted and created again is another one.
func TestPollEndsWhenTheTopicIsAnother(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	c := f.dial()
	req := fetchOf(longPoll, fetchPart{name: "orders"})
	corr := c.send(req)
	f.waitUpstream(1)
	f.cluster.update(func(v *proxy.View) {
		again := *v.Topics.Named("orders")
		again.ID += 100
		v.Topics.Put(&again)
	})
	got := fetched(receive[*kmsg.FetchResponse](c, corr, req))
	if code := got[partitionKey{"orders", 0}].ErrorCode; code != kerr.NotLeaderForPartition.Code {
		t.Errorf("code %d", code)
	}
}

// TestPollEndsWithTheServer: a poll does not delay a shutdown.
func TestPollEndsWithTheServer(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	c := f.dial()
	req := fetchOf(longPoll, fetchPart{name: "orders"})
	corr := c.send(req)
	f.waitUpstream(1)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := f.srv.Shutdown(ctx); err != nil {
		t.Fatalf("shutdown: %v", err)
	}
	got := fetched(receive[*kmsg.FetchResponse](c, corr, req))
	if code := got[partitionKey{"orders", 0}].ErrorCode; code != kerr.NotLeaderForPartition.Code {
		t.Errorf("code %d", code)
	}
	c.closed()
	assertNoProxyGoroutines(t)
	if got := f.log.lines("[WARN]"); len(got) != 0 {
		t.Errorf("a planned stop warned: %q", got)
	}
}

// TestPollEndsWithTheBroker: requests that need no broker are still served.
func TestPollEndsWithTheBroker(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	f.createTopic("orders", 1, nil)
	c, other := f.dial(), f.dial()
	req := fetchOf(longPoll, fetchPart{name: "orders"})
	corr := c.send(req)
	f.waitUpstream(1)
	f.broker.Close()
	notLeader := kerr.NotLeaderForPartition.Code
	if code := fetched(receive[*kmsg.FetchResponse](c, corr, req))[partitionKey{"orders", 0}].ErrorCode; code != notLeader {
		t.Errorf("poll: code %d", code)
	}
	// From here the broker cannot be dialled at all.
	resp := do[*kmsg.FetchResponse](c, 12, fetchOf(longPoll, fetchPart{name: "orders"}))
	if code := fetched(resp)[partitionKey{"orders", 0}].ErrorCode; code != notLeader {
		t.Errorf("fetch: code %d", code)
	}
	list := listOffsetsOf("orders", 0, -1)
	if code := do[*kmsg.ListOffsetsResponse](c, 7, list).Topics[0].Partitions[0].ErrorCode; code != notLeader {
		t.Errorf("list offsets: code %d", code)
	}
	heartbeat := kmsg.NewPtrHeartbeatRequest()
	heartbeat.Group = "g"
	if code := do[*kmsg.HeartbeatResponse](c, 4, heartbeat).ErrorCode; code != kerr.UnknownMemberID.Code {
		t.Errorf("heartbeat: code %d", code)
	}
	c.alive()
	md := kmsg.NewPtrMetadataRequest()
	if got := do[*kmsg.MetadataResponse](c, 9, md); len(got.Topics) != 1 || got.Topics[0].Partitions[0].Leader != 1 {
		t.Errorf("metadata: %+v", got.Topics)
	}
	if code := do[*kmsg.ListGroupsResponse](c, 4, kmsg.NewPtrListGroupsRequest()).ErrorCode; code != 0 {
		t.Errorf("list groups: code %d", code)
	}
	handshake := kmsg.NewPtrSASLHandshakeRequest() // the client would not know what it was told
	handshake.Mechanism = "PLAIN"
	c.send(handshake)
	c.closed()
	other.alive()
}

// TestClientThatLeavesEndsItsPoll: its connection to the broker ends, too.
func TestClientThatLeavesEndsItsPoll(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	c := f.dial()
	c.send(fetchOf(longPoll, fetchPart{name: "orders"}))
	f.waitUpstream(1)
	c.nc.Close()
	eventually(t, "the connection to end", func() bool { return len(f.srv.snapshot()) == 0 })
}

// If the broker would wait for each partition in turn, a long poll ends soon, but an idle
// consumer does not spin.
func TestNodeWaitsInTheBrokersPlace(t *testing.T) {
	f := newFixture(t, func(c *Config) {
		c.BrokerDefects = func() ReadDefects { return ReadDefects{WaitsPerPartition: true} }
	})
	f.createTopic("orders", 2, nil)
	c, req := f.dial(), fetchOf(longPoll, fetchPart{name: "orders"}, fetchPart{name: "orders", partition: 1})
	do[*kmsg.FetchResponse](c, 12, req) // the first one also connects to the broker
	begin := time.Now()
	if p := fetched(do[*kmsg.FetchResponse](c, 12, req))[partitionKey{"orders", 1}]; p.ErrorCode != 0 || len(p.RecordBatches) > 0 {
		t.Errorf("an idle partition: code %d, %d bytes", p.ErrorCode, len(p.RecordBatches))
	}
	if took := time.Since(begin); took < maxEmptyPause {
		t.Errorf("an empty answer came after %s, want %s at least", took, maxEmptyPause)
	}
	f.fill("orders", 1, "a")
	if p := fetched(do[*kmsg.FetchResponse](c, 12, req))[partitionKey{"orders", 1}]; len(p.RecordBatches) == 0 {
		t.Errorf("no records, code %d", p.ErrorCode)
	}
}

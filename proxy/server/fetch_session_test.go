package server

import (
	"bytes"
	"io"
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
)

func inSession(id, epoch int32, req *kmsg.FetchRequest) *kmsg.FetchRequest {
	req.SessionID, req.SessionEpoch = id, epoch
	return req
}

// sessionClient fetches in a session.
type sessionClient struct {
	*rawClient
	version   int16
	id, epoch int32
}

// openSession names the first partitions of a topic at offset 0.
func (f *fixture) openSession(version int16, topic string, partitions int32) *sessionClient {
	f.t.Helper()
	var parts []fetchPart
	for p := range partitions {
		parts = append(parts, fetchPart{name: topic, partition: p})
	}
	c := &sessionClient{rawClient: f.dial(), version: version, epoch: 1}
	resp := do[*kmsg.FetchResponse](c.rawClient, version, inSession(0, 0, fetchOf(0, parts...)))
	if c.id = resp.SessionID; c.id <= 0 || len(fetched(resp)) != len(parts) {
		f.t.Fatalf("open: session %d, code %d, %d partitions", c.id, resp.ErrorCode, len(fetched(resp)))
	}
	return c
}

// next makes req the session's next request.
func (c *sessionClient) next(req *kmsg.FetchRequest) *kmsg.FetchRequest {
	req.SetVersion(c.version)
	c.epoch++
	return inSession(c.id, c.epoch-1, req)
}

// news is what a response says of partitions: the error code, or withRecords.
type news map[int32]int16

const withRecords = -1

func (c *sessionClient) check(what string, resp *kmsg.FetchResponse, want news) {
	c.t.Helper()
	got := news{}
	for k, p := range fetched(resp) {
		if got[k.partition] = p.ErrorCode; len(p.RecordBatches) > 0 {
			got[k.partition] = withRecords
		}
	}
	if resp.ErrorCode != 0 || resp.SessionID != c.id || !maps.Equal(got, want) {
		c.t.Errorf("v%d, %s: code %d, session %d of %d, %v; want %v", c.version, what, resp.ErrorCode, resp.SessionID, c.id, got, want)
	}
}

// poll names the partitions whose offsets have changed, and checks the response.
func (c *sessionClient) poll(what string, want news, moved ...fetchPart) *kmsg.FetchResponse {
	c.t.Helper()
	resp := do[*kmsg.FetchResponse](c.rawClient, c.version, c.next(fetchOf(0, moved...)))
	c.check(what, resp, want)
	return resp
}

// Of hundreds of idle partitions only the one with a record is in the messages.
func TestSessionOfIdlePartitions(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 600, nil)
	c := f.openSession(12, "orders", 600)
	req := c.next(fetchOf(longPoll))
	corr := c.send(req)
	f.waitUpstream(1)
	f.fill("orders", 333, "a")
	resp := receive[*kmsg.FetchResponse](c.rawClient, corr, req)
	c.check("a record", resp, news{333: withRecords})
	if n := len(resp.AppendTo(nil)); n > 150 {
		t.Errorf("%d bytes for one record", n)
	}
	c.poll("it was read", news{}, fetchPart{name: "orders", partition: 333, offset: 1})
}

// What the node says itself is news, too, and so is the end of an error.
func TestSessionTellsWhatTheNodeDecides(t *testing.T) {
	for version := int16(7); version <= 12; version++ {
		f := newFixture(t, nil)
		f.createTopic("orders", 3, nil)
		c := f.openSession(version, "orders", 3)
		c.poll("idle", news{})
		f.fill("orders", 0, "a", "b")
		c.poll("records", news{0: withRecords})
		c.poll("the same offset", news{0: withRecords})
		c.poll("the next offset", news{}, fetchPart{name: "orders", offset: 2})

		f.cluster.setLeader("orders", 1, 2)
		c.poll("another leader", news{1: notLeader})
		c.poll("still", news{1: notLeader})
		f.cluster.setLeader("orders", 1, 1)
		c.poll("led again", news{1: 0})

		first := f.cluster.View().Topics.Named("orders").At(0)
		f.cluster.behave(func() { f.cluster.reads.starts = map[proxy.TopicPartition]int64{first: 1} })
		if p := fetched(c.poll("a log start", news{0: 0}))[partitionKey{"orders", 0}]; p.LogStartOffset != 1 {
			t.Errorf("log start %d", p.LogStartOffset)
		}
		c.poll("below it", news{0: kerr.OffsetOutOfRange.Code}, fetchPart{name: "orders"})

		req := c.next(fetchOf(0))
		req.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "orders", Partitions: []int32{0}}}
		c.check("forgotten", do[*kmsg.FetchResponse](c.rawClient, version, req), news{})
	}
}

func TestSessionPollEndsWithLeadership(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 2, nil)
	c := f.openSession(12, "orders", 2)
	req := c.next(fetchOf(longPoll))
	corr := c.send(req)
	f.waitUpstream(1)
	f.cluster.setLeader("orders", 1, 2)
	resp := receive[*kmsg.FetchResponse](c.rawClient, corr, req)
	if code := fetched(resp)[partitionKey{"orders", 1}].ErrorCode; code != kerr.NotLeaderForPartition.Code || resp.SessionID != c.id {
		t.Errorf("code %d, session %d", code, resp.SessionID)
	}
	f.cluster.setLeader("orders", 1, 1)
	f.fill("orders", 0, "a")
	c.poll("on a new connection to the broker", news{0: withRecords, 1: 0})
}

// The broker is asked for all partitions each time, so a permission that is taken away takes effect. It
// sees no session.
func TestSessionAsksForRightsEachTime(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	c := f.openSession(12, "orders", 1)
	c.poll("allowed", news{})
	f.broker.ControlKey(int16(kmsg.Fetch), func(req kmsg.Request) (kmsg.Response, error, bool) {
		return troubledAnswer(t, req.(*kmsg.FetchRequest), kerr.TopicAuthorizationFailed.Code, false), nil, true
	})
	c.poll("denied", news{0: kerr.TopicAuthorizationFailed.Code})
	c.poll("allowed again", news{0: 0})
}

func TestSessionEndsWithItsConnection(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	c, other := f.openSession(12, "orders", 1), f.dial()
	resp := do[*kmsg.FetchResponse](other, 12, inSession(c.id, 1, fetchOf(0)))
	if resp.ErrorCode != kerr.FetchSessionIDNotFound.Code || resp.SessionID != 0 || len(resp.Topics) > 0 {
		t.Errorf("on another connection: %+v", resp)
	}
	if resp = do[*kmsg.FetchResponse](other, 12, inSession(c.id, -1, fetchOf(0, fetchPart{name: "orders"}))); len(fetched(resp)) != 1 {
		t.Errorf("closed on another connection: %+v", resp)
	}
	if resp = do[*kmsg.FetchResponse](c.rawClient, 12, inSession(c.id, 2, fetchOf(0))); resp.ErrorCode != kerr.InvalidFetchSessionEpoch.Code {
		t.Errorf("a wrong epoch: %+v", resp)
	}
	c.poll("its own", news{})
	c.send(c.next(fetchOf(longPoll)))
	f.waitUpstream(1)
	c.nc.Close()
	eventually(t, "the session's end", func() bool { u := f.srv.slots.fetchSessions.Usage(); return u.Sessions == 0 && u.Bytes == 0 })
}

func TestFetchWithoutRoomForASession(t *testing.T) {
	f := newFixture(t, func(c *Config) { c.Limits.FetchSessionBytes = 1 })
	f.createTopic("orders", 1, nil)
	f.fill("orders", 0, "a")
	c := &sessionClient{rawClient: f.dial(), version: 12}
	c.poll("no room", news{0: withRecords}, fetchPart{name: "orders"})
	if u := f.srv.slots.fetchSessions.Usage(); u.Denied != 1 {
		t.Errorf("%+v", u)
	}
}

// Requests that are sent at once are served one after the other.
func TestSessionIsServedInTurn(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 2, nil)
	c := f.openSession(12, "orders", 2)
	first, second := c.next(fetchOf(longPoll)), c.next(fetchOf(0))
	second.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "orders", Partitions: []int32{1}}}
	one, two := c.send(first), c.send(second)
	eventually(t, "both to be read", func() bool { return f.srv.snapshot()[0].inFlight.Load() == 2 })
	f.fill("orders", 1, "a")
	c.check("the first", receive[*kmsg.FetchResponse](c.rawClient, one, first), news{1: withRecords})
	c.check("the second", receive[*kmsg.FetchResponse](c.rawClient, two, second), news{})
}

// In a session, too, the client has the first half of a large response before the broker has written
// the second.
func TestSessionIsPassedOnWhileItComes(t *testing.T) {
	f, b := newHandFixture(t)
	c := &sessionClient{rawClient: f.dial(), version: 12}
	req := c.next(oneFetch(12))
	c.send(req)
	up := b.next()
	for range 2 {
		frame, want := fetchAnswer(12, b.asked(up), 1<<20)
		got, half := make([]byte, len(frame)), len(frame)/2
		f.awaitWriter()
		for _, part := range [][2]int{{0, half}, {half, len(frame)}} {
			written := make(chan error, 1)
			go func() { _, err := up.Write(frame[part[0]:part[1]]); written <- err }()
			if _, err := io.ReadFull(c.nc, got[part[0]:part[1]]); err != nil || <-written != nil {
				t.Fatalf("bytes %v: %v", part, err)
			}
		}
		resp, err := decodeAny[*kmsg.FetchResponse](req, got[4:])
		if err != nil || resp.SessionID <= 0 || !bytes.Equal(resp.Topics[0].Partitions[0].RecordBatches, want.Topics[0].Partitions[0].RecordBatches) {
			t.Fatalf("no session, or other records: %v", err)
		}
		c.id = resp.SessionID
		req = c.next(fetchOf(longPoll))
		c.send(req)
	}
	corr := b.asked(up)
	_, empty := fetchAnswer(12, corr, 0)
	if _, err := up.Write(kafkawire.AppendResponse(nil, int16(kmsg.Fetch), 12, int32(corr), empty)); err != nil {
		t.Fatal(err)
	}
	c.check("the offsets that it was told", receive[*kmsg.FetchResponse](c.rawClient, c.corr, req), news{})
}

package server

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// withIDs gives a request's topics the ids that they have now. An unknown topic gets an id that none has.
func (f *fixture) withIDs(req *kmsg.FetchRequest) *kmsg.FetchRequest {
	for i := range req.Topics {
		req.Topics[i].TopicID = f.idOf(req.Topics[i].Topic)
	}
	return req
}

func (f *fixture) idOf(name string) [16]byte {
	if t := f.cluster.View().Shown(name); t != nil {
		return t.KafkaID
	}
	return unknownID
}

var unknownID = [16]byte{9, 9}

func (f *fixture) recreate(name string, partitions int32) {
	f.t.Helper()
	if err := f.cluster.DeleteTopic(f.t.Context(), f.cluster.View().Topics.Named(name)); err != nil {
		f.t.Fatal(err)
	}
	f.createTopic(name, partitions, nil)
}

// outcomes describes a response by id: each partition's error, or else its number of batches.
func outcomes(t *testing.T, resp *kmsg.FetchResponse) map[[16]byte]string {
	t.Helper()
	all := map[[16]byte]string{}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			outcome := fmt.Sprint(len(spans(t, p.RecordBatches)), " batches")
			if p.ErrorCode != 0 {
				outcome = kerr.TypedErrorForCode(p.ErrorCode).Message
			}
			all[topic.TopicID] += fmt.Sprintf("[%d: %s]", p.Partition, outcome)
		}
	}
	return all
}

func brokersOfferFetch(newest int16) func(*Config) {
	return func(c *Config) {
		c.BrokerVersions = func() []kmsg.ApiVersionsResponseApiKey {
			return []kmsg.ApiVersionsResponseApiKey{{ApiKey: int16(kmsg.Fetch), MaxVersion: newest}, {ApiKey: int16(kmsg.Metadata), MaxVersion: 12}}
		}
	}
}

// The broker's own ids are others.
func TestFetchByID(t *testing.T) {
	for _, brokers := range []int16{4, 11, 12, 18} {
		f := newFixture(t, brokersOfferFetch(brokers))
		f.createTopic("orders", 2, nil)
		f.createTopic("a-topic-with-a-long-name", 1, nil)
		f.fill("orders", 0, "a")
		f.cluster.setLeader("orders", 1, 2)
		orders, long, unknown := fetchPart{name: "orders"}, fetchPart{name: "a-topic-with-a-long-name"}, fetchPart{name: "unknown", partition: 4}
		c := f.dial()

		for version := int16(13); version <= 18; version++ {
			for _, tc := range []struct {
				parts []fetchPart
				want  []string
			}{
				{[]fetchPart{orders, long}, []string{"[0: 1 batches]", "[0: 0 batches]"}},
				{[]fetchPart{unknown, orders}, []string{"[4: UNKNOWN_TOPIC_ID]", "[0: 1 batches]"}},
				{[]fetchPart{unknown}, []string{"[4: UNKNOWN_TOPIC_ID]"}},
				{[]fetchPart{{name: "orders", partition: 1}}, []string{"[1: NOT_LEADER_FOR_PARTITION]"}},
				{[]fetchPart{{name: "orders", partition: 2}}, []string{"[2: UNKNOWN_TOPIC_OR_PARTITION]"}},
			} {
				got := outcomes(t, do[*kmsg.FetchResponse](c, version, f.withIDs(fetchOf(longPoll, tc.parts...))))
				for i, p := range tc.parts {
					if got[f.idOf(p.name)] != tc.want[i] || len(got) != len(tc.parts) {
						t.Errorf("v%d before brokers with v%d, %s: %v, want %s", version, brokers, p.name, got, tc.want[i])
					}
				}
			}
		}
	}
}

func TestBrokerIsAskedByNameInItsVersion(t *testing.T) {
	f, b := newHandFixture(t, brokersOfferFetch(11), noAuthorizer)
	req := f.withIDs(fetchOf(0, fetchPart{name: "orders", offset: 7}))
	req.SetVersion(18)
	req.Topics[0].Partitions[0].HighWatermark = 5
	f.dial().send(req)

	frame, err := wiretest.ReadResponseFrame(b.next(), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	h, body, _ := kafkawire.ParseRequestHeader(frame)
	asked, err := kafkawire.ParseRequest(h, body)
	if err != nil {
		t.Fatal(err)
	}
	if topic := asked.(*kmsg.FetchRequest).Topics[0]; h.Version != 11 || topic.Topic != "orders" || topic.Partitions[0].FetchOffset != 7 {
		t.Errorf("the broker got version %d with %+v", h.Version, topic)
	}
}

// A consumer must not continue at its old offset in the new topic.
func TestSessionByIDAcrossARecreatedTopic(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 2, nil)
	f.fill("orders", 0, "old")
	old := f.idOf("orders")
	c := &sessionClient{rawClient: f.dial(), version: 17, epoch: 1}
	both := []fetchPart{{name: "orders"}, {name: "orders", partition: 1}}
	c.id = do[*kmsg.FetchResponse](c.rawClient, c.version, inSession(0, 0, f.withIDs(fetchOf(0, both...)))).SessionID
	poll := func(req *kmsg.FetchRequest) map[[16]byte]string {
		return outcomes(t, do[*kmsg.FetchResponse](c.rawClient, c.version, c.next(f.withIDs(req))))
	}
	if got := poll(fetchOf(0, fetchPart{name: "orders", offset: 1})); len(got) != 0 {
		t.Errorf("an idle session gets %v", got)
	}

	f.recreate("orders", 2)
	f.fill("orders", 0, "new")
	f.fill("orders", 0, "newer")
	if got := poll(fetchOf(longPoll)); got[old] != "[0: UNKNOWN_TOPIC_ID][1: UNKNOWN_TOPIC_ID]" || len(got) != 1 {
		t.Errorf("the old id gets %v", got)
	}

	replacing := fetchOf(0, both[0])
	replacing.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{TopicID: old, Partitions: []int32{0, 1}}}
	if got := poll(replacing); got[f.idOf("orders")] != "[0: 2 batches]" || len(got) != 1 {
		t.Errorf("the new id gets %v", got)
	}

	if code := do[*kmsg.FetchResponse](c.rawClient, 12, c.next(fetchOf(0))).ErrorCode; code != kerr.FetchSessionTopicIDError.Code {
		t.Errorf("a request by name in that session gets the code %d", code)
	}
}

// A consumer would take UNKNOWN_TOPIC_ID for a deleted topic.
func TestIDIsNotUnknownBeforeTheCatalogIsKnown(t *testing.T) {
	f, c := groupFixture(t)
	f.cluster.update(func(v *proxy.View) { v.Adoption.Unlisted = true })
	fetch := do[*kmsg.FetchResponse](c, 13, f.withIDs(fetchOf(0, fetchPart{name: "waiting"})))
	commit := commitByID(c, f.idOf("waiting"), 5)
	if code := fetch.Topics[0].Partitions[0].ErrorCode; code != notLeader || commit != kerr.CoordinatorNotAvailable.Code {
		t.Errorf("Fetch gets the code %d, and OffsetCommit %d", code, commit)
	}
	if got := fetchOffsetsByID(c, f.idOf("waiting")); got != "COORDINATOR_LOAD_IN_PROGRESS" {
		t.Errorf("OffsetFetch gets %s", got)
	}
}

// A topic may await adoption for ever. Its id is not known, but it is not one of the cluster's, nor that of a deleted topic.
func TestIDIsUnknownBesideATopicThatAwaitsAdoption(t *testing.T) {
	f, c := groupFixture(t)
	own, deleted, other := [16]byte{1, 15: 99}, [16]byte{7}, [16]byte{8}
	f.cluster.update(func(v *proxy.View) {
		v.Adoption = proxy.Adoption{Waiting: []string{"left-behind"}, OwnIDPrefix: [8]byte{1}, DeletedIDs: map[[16]byte]bool{deleted: true}}
	})
	for id, want := range map[[16]byte]*kerr.Error{own: kerr.UnknownTopicID, deleted: kerr.UnknownTopicID, other: kerr.CoordinatorNotAvailable} {
		if got := commitByID(c, id, 5); got != want.Code {
			t.Errorf("a commit for %x gets the code %d, want %s", id, got, want.Message)
		}
	}
}

// A consumer may ask for a deleted topic with every Fetch.
func TestDeletedIDNeedsNoQuorum(t *testing.T) {
	f, c := groupFixture(t)
	f.cluster.update(func(v *proxy.View) { v.Adoption.DeletedIDs = map[[16]byte]bool{unknownID: true} })
	f.cluster.behave(func() { f.cluster.reads.lag.unreachable = io.EOF })
	if got := outcomes(t, do[*kmsg.FetchResponse](c, 13, f.withIDs(fetchOf(0, fetchPart{name: "deleted"})))); got[unknownID] != "[0: UNKNOWN_TOPIC_ID]" {
		t.Errorf("the deleted topic gets %v", got)
	}
}

func TestReplicaStateClosesTheConnection(t *testing.T) {
	f, c := groupFixture(t)
	req := f.withIDs(fetchOf(0, fetchPart{name: "orders"}))
	req.SetVersion(15)
	req.ReplicaState.ID = 2
	c.send(req)
	c.closed()
}

// The client has the first half of the response before the broker has written the second.
func TestFetchByIDIsPassedOnWhileItComes(t *testing.T) {
	f, b := newHandFixture(t, noAuthorizer)
	c := f.dial()
	req := inSession(0, 0, f.withIDs(oneFetch(16)))
	corr := c.send(req)
	up := b.next()
	frame, resp := fetchAnswer(12, b.asked(up), 1<<20)
	f.awaitWriter()

	half := len(frame) / 2
	start := make([]byte, half)
	_, err := up.Write(frame[:half])
	if _, readErr := io.ReadFull(c.nc, start); err != nil || readErr != nil {
		t.Fatal(err, readErr)
	}
	go func() { _, _ = up.Write(frame[half:]) }()
	whole, err := wiretest.ReadResponseFrame(io.MultiReader(bytes.NewReader(start), c.nc), 2<<20)
	if err != nil {
		t.Fatal(err)
	}

	got := kmsg.FetchResponse{Version: 16}
	id, body, _ := kafkawire.ParseResponseHeader(req.Key(), 16, whole)
	if err := got.ReadFrom(body); err != nil || id != corr || got.SessionID == 0 || got.Topics[0].TopicID != f.idOf("orders") {
		t.Fatalf("correlation id %d, session %d: %v", id, got.SessionID, err)
	}
	if !bytes.Equal(got.Topics[0].Partitions[0].RecordBatches, resp.Topics[0].Partitions[0].RecordBatches) {
		t.Error("the records differ")
	}
	c.alive()
}

// Kafka moves a topic with errors to the end. The entries around it then become one, so the response is not as long as announced.
func TestRegroupedResponseIsNotStreamed(t *testing.T) {
	f, b := newHandFixture(t)
	f.createTopic("denied", 1, nil)
	c := f.dial()
	req := f.withIDs(fetchOf(longPoll, fetchPart{name: "orders"}, fetchPart{name: "denied"}, fetchPart{name: "orders", partition: 1}))
	req.SetVersion(13)
	corr := c.send(req)
	up := b.next()

	asked := b.asked(up)
	_, resp := fetchAnswer(12, asked, 1<<20)
	resp.Topics[0].Partitions = append(resp.Topics[0].Partitions, emptyPartition(1, 0, ends{}))
	denied := emptyPartition(0, kerr.TopicAuthorizationFailed.Code, unknownEnds)
	resp.Topics = append(resp.Topics, kmsg.FetchResponseTopic{Topic: "denied", Partitions: []kmsg.FetchResponseTopicPartition{denied}})
	f.awaitWriter()
	go func() { _, _ = up.Write(kafkawire.AppendResponse(nil, req.Key(), 12, int32(asked), resp)) }()

	got := receive[*kmsg.FetchResponse](c, corr, req).Topics
	if len(got) != 2 || len(got[0].Partitions) != 2 || got[1].TopicID != f.idOf("denied") || got[1].Partitions[0].ErrorCode != denied.ErrorCode {
		t.Errorf("%d topics", len(got))
	}
}

func commitByID(c *rawClient, id [16]byte, offset int64) (code int16) {
	c.t.Helper()
	req := commitOf("readers", -1, "", offset)
	req.Topics[0].TopicID = id
	topic := do[*kmsg.OffsetCommitResponse](c, 10, req).Topics[0]
	if topic.TopicID != id {
		c.t.Errorf("the commit for %x is answered for %x", id, topic.TopicID)
	}
	return topic.Partitions[0].ErrorCode
}

// fetchOffsetsByID returns the offsets of partition 0 as text, each with the last byte of its topic's id. No ids ask for all.
func fetchOffsetsByID(c *rawClient, ids ...[16]byte) string {
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group = "readers"
	for _, id := range ids {
		g.Topics = append(g.Topics, kmsg.OffsetFetchRequestGroupTopic{TopicID: id, Partitions: []int32{0}})
	}
	got := do[*kmsg.OffsetFetchResponse](c, 10, &kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{g}}).Groups[0]
	if got.ErrorCode != 0 {
		return kerr.TypedErrorForCode(got.ErrorCode).Message
	}

	var all []string
	for _, t := range got.Topics {
		all = append(all, fmt.Sprintf("topic %d: offset %d, code %d", t.TopicID[15], t.Partitions[0].Offset, t.Partitions[0].ErrorCode))
	}
	return strings.Join(all, "; ")
}

func TestOffsetsByID(t *testing.T) {
	f, c := groupFixture(t)
	old := f.idOf("orders")
	if code := commitByID(c, old, 5); code != 0 {
		t.Fatalf("code %d", code)
	}
	const committed = "topic 1: offset 5, code 0"
	if one, all := fetchOffsetsByID(c, old), fetchOffsetsByID(c); one != committed || all != committed {
		t.Errorf("the topic has %q, and the group %q", one, all)
	}

	f.cluster.update(func(v *proxy.View) {
		again := *v.Topics.Named("orders")
		again.KafkaID[15]++
		v.Topics.Put(&again)
	})
	if stale, fresh := commitByID(c, old, 100), commitByID(c, f.idOf("orders"), 2); stale != kerr.UnknownTopicID.Code || fresh != 0 {
		t.Errorf("a commit gets the code %d for the old id, and %d for the new one", stale, fresh)
	}
	if got, want := fetchOffsetsByID(c, old, f.idOf("orders")), "topic 1: offset -1, code 100; topic 2: offset 2, code 0"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

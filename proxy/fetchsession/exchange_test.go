package fetchsession

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// state is what a response says of a partition, but for its records.
type state struct {
	marks
	code    int16
	replica int32
}

// node serves full requests. A record is one byte, and a response takes them from the front.
type node map[key]state

func (n node) answer(req *kmsg.FetchRequest) *kmsg.FetchResponse {
	resp, room := &kmsg.FetchResponse{Version: req.Version}, int64(req.MaxBytes)
	for _, t := range req.Topics {
		rt := kmsg.FetchResponseTopic{Topic: t.Topic}
		for _, asked := range t.Partitions {
			s, p := n[key{t.Topic, asked.Partition}], kmsg.NewFetchResponseTopicPartition()
			p.Partition, p.ErrorCode, p.PreferredReadReplica = asked.Partition, s.code, s.replica
			p.HighWatermark, p.LastStableOffset, p.LogStartOffset = s.highWatermark, s.lastStable, s.logStart
			if s.code == 0 && s.replica < 0 {
				p.RecordBatches = make([]byte, max(0, min(s.highWatermark-asked.FetchOffset, int64(asked.PartitionMaxBytes), room)))
				room -= int64(len(p.RecordBatches))
			}
			rt.Partitions = append(rt.Partitions, p)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

type position struct {
	offset   int64
	maxBytes int32
}

// consumer uses a session as Kafka's client does.
type consumer struct {
	t         testing.TB
	cache     *Cache
	client    Client
	id, epoch int32
	keys      []key // all that it may want
	wants     map[key]position
	sent      map[key]position
	knows     map[key]state
}

func newConsumer(t testing.TB, topics, partitions int32) (*consumer, node) {
	c := &consumer{t: t, cache: NewCache(64 << 20), wants: map[key]position{}, knows: map[key]state{}}
	n := node{}
	for i := range topics * partitions {
		k := key{fmt.Sprint("topic-", i/partitions), i % partitions}
		c.keys, c.wants[k], n[k] = append(c.keys, k), position{maxBytes: 5}, state{replica: -1}
	}
	return c, n
}

func (c *consumer) request(version int16, maxBytes int32) *kmsg.FetchRequest {
	req := &kmsg.FetchRequest{Version: version, SessionID: c.id, SessionEpoch: c.epoch, MaxBytes: maxBytes}
	if c.epoch == 0 {
		c.sent, c.knows = nil, map[key]state{}
	}
	for _, k := range c.keys {
		want, wanted := c.wants[k]
		switch old, sent := c.sent[k]; {
		case wanted && (!sent || old != want):
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: k.topic,
				Partitions: []kmsg.FetchRequestTopicPartition{{Partition: k.partition, FetchOffset: want.offset, PartitionMaxBytes: want.maxBytes}}})
		case sent && !wanted:
			req.ForgottenTopics = append(req.ForgottenTopics, kmsg.FetchRequestForgottenTopic{Topic: k.topic, Partitions: []int32{k.partition}})
			delete(c.knows, k)
		}
	}
	c.sent = maps.Clone(c.wants)
	return req
}

// poll fetches once, checks that the node is asked for what the consumer wants, and returns the full
// response and the consumer's.
func (c *consumer) poll(n node, version int16, maxBytes int32, encoded bool) (full, short *kmsg.FetchResponse) {
	req := c.request(version, maxBytes)
	x, code := c.cache.Begin(&c.client, req)
	asked, count := map[key]position{}, 0
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			asked[key{t.Topic, p.Partition}] = position{p.FetchOffset, p.PartitionMaxBytes}
			count++
		}
	}
	if code != 0 || count != len(asked) || !maps.Equal(asked, c.wants) {
		c.t.Fatalf("code %d; the node is asked for %v, want %v", code, asked, c.wants)
	}
	full, short = n.answer(req), n.answer(req)
	if encoded {
		frame, err := x.RespondFrame(version, kafkawire.AppendResponse(nil, int16(kmsg.Fetch), version, 1, short)[4:])
		_, body, _ := kafkawire.ParseResponseHeader(int16(kmsg.Fetch), version, frame)
		if short = (&kmsg.FetchResponse{Version: version}); err != nil || short.ReadFrom(body) != nil {
			c.t.Fatalf("the answer is malformed: %v", err)
		}
	} else {
		x.Respond(short)
	}
	if c.id, c.epoch = short.SessionID, c.epoch+1; c.id == 0 {
		c.epoch = 0
	}
	return full, short
}

type told struct {
	state
	records int
}

func partitionsOf(resp *kmsg.FetchResponse) map[key]told {
	all := map[key]told{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			all[key{t.Topic, p.Partition}] = told{state{marks{p.HighWatermark, p.LastStableOffset, p.LogStartOffset}, p.ErrorCode, p.PreferredReadReplica}, len(p.RecordBatches)}
		}
	}
	return all
}

func (c *consumer) apply(resp *kmsg.FetchResponse) {
	for k, p := range partitionsOf(resp) {
		p.replica = -1 // an order, which holds for one response
		c.knows[k], c.wants[k] = p.state, position{c.wants[k].offset + int64(p.records), c.wants[k].maxBytes}
	}
}

func (c *consumer) disturb(rng *rand.Rand, n node) {
	k := c.keys[rng.IntN(len(c.keys))]
	s := n[k]
	switch rng.IntN(12) {
	case 0, 1:
		s.highWatermark += rng.Int64N(9)
	case 2:
		s.lastStable++
	case 3:
		s.logStart++
	case 4:
		s.code = kerr.NotLeaderForPartition.Code
	case 5:
		s.replica = rng.Int32N(2)
	case 6, 7, 8:
		s.code, s.replica = 0, -1
	case 9:
		delete(c.wants, k)
	default:
		c.wants[k] = position{rng.Int64N(s.highWatermark + 1), 1 + rng.Int32N(5)}
	}
	n[k] = s
}

// A consumer that applies incremental responses sees what full ones show, and is told nothing else.
func TestIncrementalAnswersShowWhatFullOnesDo(t *testing.T) {
	leftOut := 0
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 227))
		c, n := newConsumer(t, 1+rng.Int32N(3), 1+rng.Int32N(5))
		for step := range 200 {
			for range rng.IntN(4) {
				c.disturb(rng, n)
			}
			if rng.IntN(50) == 0 {
				c.epoch = 0
			}
			opens, version := c.epoch == 0, int16(7+rng.IntN(6))
			full, short := c.poll(n, version, 1+rng.Int32N(12), rng.IntN(2) == 0)
			got := partitionsOf(short)
			for k, want := range partitionsOf(full) {
				knew, known := c.knows[k]
				news := opens || !known || knew != want.state || want.records > 0 || want.code != 0
				if version < 11 && want.replica >= 0 { // it cannot name one
					continue
				}
				if p, told := got[k]; told != news || told && p != want {
					t.Fatalf("seed %d, step %d, %v: knew %+v, is told %t %+v, a full answer has %+v", seed, step, k, knew, told, p, want)
				}
			}
			c.apply(short)
			for k, want := range partitionsOf(full) {
				if want.replica = -1; c.knows[k] != want.state || got[k].records != want.records {
					t.Fatalf("seed %d, step %d, %v: knows %+v, a full answer has %+v", seed, step, k, c.knows[k], want)
				}
			}
			leftOut += len(c.wants) - len(got)
		}
		c.cache.Close(&c.client)
		if c.cache.Usage() != (Usage{}) {
			t.Fatalf("seed %d: left %+v", seed, c.cache.Usage())
		}
	}
	if leftOut < 1000 {
		t.Errorf("only %d partitions were left out", leftOut)
	}
}

// If a response has room for one partition, each gets its turn.
func TestNoPartitionStarves(t *testing.T) {
	for _, encoded := range []bool{false, true} {
		c, n := newConsumer(t, 3, 4)
		for k := range n {
			n[k] = state{highWatermark: 1000, replica: -1}
		}
		for range 1 + 3*len(n) {
			_, short := c.poll(n, 12, 5, encoded)
			c.apply(short)
		}
		for k, at := range c.wants {
			if at.offset < 15 {
				t.Errorf("%v is at offset %d after three rounds", k, at.offset)
			}
		}
	}
}

// BenchmarkSession is what a session adds to a Fetch whose first partition has records.
func BenchmarkSession(b *testing.B) {
	for _, tc := range []struct{ partitions, records int32 }{{6, 1 << 20}, {600, 100}} {
		b.Run(fmt.Sprint(tc.partitions, " partitions"), func(b *testing.B) {
			c, cl := NewCache(64<<20), new(Client)
			full := request(0, 0, 0, tc.partitions)
			id, _ := ask(c, cl, full)
			resp := node{}.answer(full)
			for i := range resp.Topics[0].Partitions {
				resp.Topics[0].Partitions[i].PreferredReadReplica = -1
			}
			resp.Topics[0].Partitions[0].RecordBatches = make([]byte, tc.records)
			answer := kafkawire.AppendResponse(nil, int16(kmsg.Fetch), 12, 1, resp)[4:]
			frame := make([]byte, 0, len(answer))
			for epoch := int32(1); b.Loop(); epoch++ {
				if len(frame) < len(answer) {
					frame = append(frame[:0], answer...)
				}
				req := request(id, epoch, 0, 1)
				x, _ := c.Begin(cl, req)
				kafkawire.AppendRequest(nil, kafkawire.RequestHeader{}, req)
				frame, _ = x.RespondFrame(12, frame)
			}
		})
	}
}

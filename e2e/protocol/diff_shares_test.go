//go:build e2e

package protocol

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

func init() {
	maps.Copy(scripts, map[int16]func(*recorder){
		int16(kmsg.ShareGroupHeartbeat):       shareHeartbeatScript,
		int16(kmsg.ShareGroupDescribe):        shareDescribeScript,
		int16(kmsg.ShareFetch):                shareFetchScript,
		int16(kmsg.ShareAcknowledge):          func(r *recorder) { acknowledgementScript(r, (*sharer).acknowledge) },
		int16(kmsg.DescribeShareGroupOffsets): describeShareOffsetsScript,
		int16(kmsg.AlterShareGroupOffsets):    func(r *recorder) { changeShareOffsetsScript(r, alterShareOffsets) },
		int16(kmsg.DeleteShareGroupOffsets):   func(r *recorder) { changeShareOffsetsScript(r, deleteShareOffsets) },
	})
}

// sharer is a member of a share group that is at offset 0 of the topic read, with nine records in three batches.
type sharer struct {
	ctx   context.Context
	conn  harness.KeptConn
	group string
	topic [16]byte
	epoch int32
	held  bool // its last request
	err   error
}

type acks = kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch

func acksOf(first, last int64, types ...int8) acks {
	return acks{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

// asSharer compares the response to the request that last returns. It may send others first.
func (r *recorder) asSharer(name string, last func(m *sharer) kmsg.Request) *exchange {
	group, version := r.of(fmt.Sprint(len(r.list))), r.version
	x := r.add(name, nil)
	x.talk = func(ctx context.Context, s *harness.Side) (diffOutcome, error) {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		m := &sharer{ctx: ctx, conn: harness.KeptConn{Addr: s.Addr}, group: group, topic: s.Normal.TopicIDs["read"]}
		defer m.conn.Close()
		m.err = harness.WaitUntil(ctx, 100*time.Millisecond, func(ctx context.Context) error { return shares.Reset(ctx, s.Addr, group, "read", 0) })
		req := last(m)
		req.SetVersion(version)
		resp := m.ask(req)
		return diffOutcome{"answered", resp, m.held}, m.err
	}
	return x
}

func (m *sharer) ask(req kmsg.Request) kmsg.Response {
	sent := time.Now()
	resp, err := m.conn.RoundTrip(m.ctx, req)
	m.held, m.err = wasHeld(req, sent), errors.Join(m.err, err)
	return resp
}

func (m *sharer) after(req kmsg.Request) *sharer {
	m.ask(req)
	return m
}

func (m *sharer) fetch(records int32, with ...acks) *kmsg.ShareFetchRequest {
	m.epoch++
	return &kmsg.ShareFetchRequest{Version: 1, GroupID: &m.group, MemberID: new("AAAAAAAAAAAAAAAAAAAAAg"), ShareSessionEpoch: m.epoch - 1,
		MaxWaitMillis: longWaitMillis, MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: records, BatchSize: 100,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: m.topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{AcknowledgementBatches: with}}}}}
}

func (m *sharer) acknowledge(with ...acks) kmsg.Request {
	var p kmsg.ShareAcknowledgeRequestTopicPartition
	for _, a := range with {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch(a))
	}
	like := m.fetch(0)
	return &kmsg.ShareAcknowledgeRequest{Version: 1, GroupID: like.GroupID, MemberID: like.MemberID, ShareSessionEpoch: like.ShareSessionEpoch,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: m.topic, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p}}}}
}

func shareHeartbeat(group string, epoch int32, topics ...string) *kmsg.ShareGroupHeartbeatRequest {
	return &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: group, MemberID: "member", MemberEpoch: epoch, SubscribedTopicNames: topics}
}

func (m *sharer) joined() *sharer { return m.after(shareHeartbeat(m.group, 0, "read")) }

func shareHeartbeatScript(r *recorder) {
	r.add("the first member", shareHeartbeat(r.of("new"), 0, "read"))
	r.add("without topics", shareHeartbeat(r.of("none"), 0))
	r.add("without a group", shareHeartbeat("", 0, "read"))
	r.add("of an unknown group", shareHeartbeat("unknown", 3))
	r.add("of a consumer group", shareHeartbeat("first", 0, "read"))
	r.asSharer("of an unknown member", func(m *sharer) kmsg.Request { return shareHeartbeat(m.group, 3) })
	for _, epoch := range []int32{-1, -2, 99} {
		r.asSharer(fmt.Sprint("epoch ", epoch), func(m *sharer) kmsg.Request { return shareHeartbeat(m.joined().group, epoch) })
	}
}

func shareDescribeScript(r *recorder) {
	of := func(groups ...string) kmsg.Request {
		return &kmsg.ShareGroupDescribeRequest{GroupIDs: groups, IncludeAuthorizedOperations: true}
	}
	r.add("an unknown group and a consumer group", of("unknown", "first"))
	r.asSharer("without members", func(m *sharer) kmsg.Request { return of(m.group) })
	r.asSharer("with a member", func(m *sharer) kmsg.Request { return of(m.joined().group) })
}

func shareFetchScript(r *recorder) {
	r.asSharer("everything", func(m *sharer) kmsg.Request { return m.fetch(100) })
	r.asSharer("less than a batch", func(m *sharer) kmsg.Request { return m.fetch(2) })
	r.asSharer("what was released", func(m *sharer) kmsg.Request {
		return m.after(m.fetch(100)).after(m.acknowledge(acksOf(0, 2, 1), acksOf(3, 5, 2), acksOf(6, 8, 3))).fetch(100)
	})
	r.asSharer("an unknown topic", func(m *sharer) kmsg.Request { m.topic[3]++; return m.fetch(100) })
	r.asSharer("without a member", func(m *sharer) kmsg.Request { req := m.fetch(100); req.MemberID = nil; return req })
	acknowledgementScript(r, func(m *sharer, with ...acks) kmsg.Request {
		req := m.fetch(100, with...)
		req.MaxWaitMillis = 10
		return req
	})
	shareFetchWaits(r)
}

func acknowledgementScript(r *recorder, of func(*sharer, ...acks) kmsg.Request) {
	held := func(name string, with ...acks) {
		r.asSharer(name, func(m *sharer) kmsg.Request { return of(m.after(m.fetch(100)), with...) })
	}
	held("accept and reject", acksOf(0, 2, 1, 3, 1), acksOf(5, 8, 1))
	held("ranges that overlap", acksOf(0, 4, 1), acksOf(2, 8, 1))
	held("a range that runs backwards", acksOf(4, 2, 1))
	held("too few types", acksOf(0, 4, 1, 1))
	held("no type", acksOf(0, 4))
	held("an unknown type", acksOf(0, 4, 9))
	held("a renewal that is not announced", acksOf(0, 4, 4))
	held("beyond the log", acksOf(0, 1<<60, 1))
	for name, a := range map[string]acks{"twice": acksOf(3, 5, 1), "twice, below the start": acksOf(0, 2, 1)} {
		r.asSharer(name, func(m *sharer) kmsg.Request { return of(m.after(m.fetch(100)).after(m.acknowledge(a)), a) })
	}
	all := acksOf(0, 8, 1)
	for _, epoch := range []int32{-1, 0, 7} {
		r.asSharer(fmt.Sprint("epoch ", epoch), func(m *sharer) kmsg.Request { m.after(m.fetch(100)).epoch = epoch; return of(m, all) })
	}
	r.asSharer("without a session", func(m *sharer) kmsg.Request { m.epoch = 1; return of(m, all) })
	r.asSharer("on another connection", func(m *sharer) kmsg.Request {
		first := m.after(m.fetch(100)).conn
		context.AfterFunc(m.ctx, first.Close)
		m.conn.Conn = nil
		return of(m, all)
	})
}

func describeShareOffsets(group string, topics ...string) kmsg.Request {
	g := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: group}
	for _, topic := range topics {
		g.Topics = append(g.Topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: topic, Partitions: []int32{0}})
	}
	return &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{g}}
}

func describeShareOffsetsScript(r *recorder) {
	r.add("an unknown group", describeShareOffsets("unknown"))
	r.add("a consumer group", describeShareOffsets("first", "read"))
	r.asSharer("all topics", func(m *sharer) kmsg.Request { return describeShareOffsets(m.group) })
	r.asSharer("other topics", func(m *sharer) kmsg.Request { return describeShareOffsets(m.group, "write", "unknown") })
	r.asSharer("after acknowledgements", func(m *sharer) kmsg.Request {
		return describeShareOffsets(m.after(m.fetch(100)).after(m.acknowledge(acksOf(0, 2, 1))).after(m.acknowledge(acksOf(6, 7, 1))).group, "read")
	})
}

func alterShareOffsets(group string, topics ...string) kmsg.Request {
	req := &kmsg.AlterShareGroupOffsetsRequest{GroupID: group}
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.AlterShareGroupOffsetsRequestTopic{Topic: topic, Partitions: make([]kmsg.AlterShareGroupOffsetsRequestTopicPartition, 1)})
	}
	return req
}

func deleteShareOffsets(group string, topics ...string) kmsg.Request {
	req := &kmsg.DeleteShareGroupOffsetsRequest{GroupID: group}
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.DeleteShareGroupOffsetsRequestTopic{Topic: topic})
	}
	return req
}

func changeShareOffsetsScript(r *recorder, of func(group string, topics ...string) kmsg.Request) {
	r.add("an unknown group", of(r.of("unknown"), "read"))
	r.add("a consumer group", of("first", "read"))
	r.add("without a group", of("", "read"))
	r.asSharer("its topic and an unknown one", func(m *sharer) kmsg.Request { return of(m.group, "read", "unknown") })
	r.asSharer("another topic", func(m *sharer) kmsg.Request { return of(m.group, "write") })
	r.asSharer("with a member", func(m *sharer) kmsg.Request { return of(m.joined().group, "read") })
}

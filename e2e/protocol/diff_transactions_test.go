//go:build e2e

package protocol

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

func init() {
	maps.Copy(scripts, map[int16]func(*recorder){
		int16(kmsg.AddPartitionsToTxn):   addPartitionsScript,
		int16(kmsg.AddOffsetsToTxn):      addOffsetsScript,
		int16(kmsg.TxnOffsetCommit):      txnOffsetCommitScript,
		int16(kmsg.EndTxn):               endTxnScript,
		int16(kmsg.DescribeProducers):    describeProducersScript,
		int16(kmsg.DescribeTransactions): describeTransactionsScript,
		int16(kmsg.ListTransactions):     listTransactionsScript,
	})
}

// Partition 0 of this topic has a committed, an aborted and an open transaction, each of one record.
// Scripts write to partitions 1 and 2.
const decided = "decided"

// prepareTransactions makes the topic decided, and the transactional ids "kept-*" in their states. The
// consumer group "staged" has an offset of a committed transaction in each partition of the topic read,
// and one of the open transaction in partition 0.
func prepareTransactions(ctx context.Context, s *harness.Side) error {
	p := newTransactor(ctx, s.Addr, "kept-open")
	p.must(&kmsg.CreateTopicsRequest{Version: 6, TimeoutMillis: 20_000, Topics: []kmsg.CreateTopicsRequestTopic{harness.NewTopic(decided, 3)}})
	p.err = errors.Join(p.err, s.Served(ctx, decided, 3))
	p.must(p.add(decided, 0), p.produce(decided, 0, 0), p.addGroup("staged"), p.stage("staged", "read", 0), p.stage("staged", "read", 1))
	p.finish(true)
	p.must(p.add(decided, 0), p.produce(decided, 0, 1))
	p.finish(false)
	p.must(p.add(decided, 0), p.produce(decided, 0, 2))
	staging := newTransactor(ctx, s.Addr, "kept-staging")
	staging.must(staging.addGroup("staged"), staging.stage("staged", "read", 0), staging.stage("staged", "write", 0))
	done := newTransactor(ctx, s.Addr, "kept-done")
	done.must(done.add(decided, 1))
	done.finish(true)
	return errors.Join(p.err, staging.err, done.err, newTransactor(ctx, s.Addr, "kept-empty").err)
}

// asProducer compares the response to the request that last returns. It gets a new transactional producer,
// and may send other requests first.
func (r *recorder) asProducer(name string, last func(p *transactor) kmsg.Request) {
	id, version := r.of(fmt.Sprint(len(r.list))), r.version
	r.add(name, nil).talk = func(ctx context.Context, s *harness.Side) (diffOutcome, error) {
		p := newTransactor(ctx, s.Addr, id)
		p.members = s.Members
		req := last(p)
		req.SetVersion(version)
		nameByIDs(s, req)
		sent := time.Now()
		resp := p.ask(req)
		nameAgain(s, req, resp)
		return answered(req, resp, sent), p.err
	}
}

// wrongProducers compares the responses to a request that the producer of an open transaction sends
// with another identity.
func (r *recorder) wrongProducers(of func(p *transactor) kmsg.Request) {
	wrong := func(name string, change func(*transactor)) {
		r.asProducer(name, func(p *transactor) kmsg.Request {
			p.must(p.add(decided, 1), p.addGroup("g"))
			change(p)
			return of(p)
		})
	}
	wrong("of a fenced producer", (*transactor).fence)
	wrong("of a later epoch", func(p *transactor) { p.epoch++ })
	wrong("of another producer id", func(p *transactor) { p.producer += 1000 })
	wrong("of an unknown transactional id", func(p *transactor) { p.id += "-unknown" })
}

func initTransactional(r *recorder) {
	r.asProducer("a successor", func(p *transactor) kmsg.Request {
		p.producer, p.epoch = -1, -1
		return p.init()
	})
	for _, timeout := range []int32{0, 900_001} {
		r.asProducer(fmt.Sprintf("a timeout of %d ms", timeout), func(p *transactor) kmsg.Request {
			req := p.init()
			req.TransactionTimeoutMillis = timeout
			return req
		})
	}
	if r.version < 3 {
		return
	}
	r.asProducer("the next epoch", func(p *transactor) kmsg.Request { return p.init() })
	r.asProducer("the next epoch, again", func(p *transactor) kmsg.Request { p.must(p.init()); return p.init() })
	r.asProducer("of a fenced producer", func(p *transactor) kmsg.Request { p.fence(); return p.init() })
	r.asProducer("of another producer id", func(p *transactor) kmsg.Request { p.producer += 1000; return p.init() })
	r.asProducer("transactional, an id without an epoch", func(p *transactor) kmsg.Request { p.epoch = -1; return p.init() })
}

func produceInTransactions(r *recorder) {
	r.asProducer("in a transaction", func(p *transactor) kmsg.Request {
		p.must(p.add(decided, 2))
		return p.produce(decided, 2, 0)
	})
	r.asProducer("outside of its transaction", func(p *transactor) kmsg.Request { return p.produce(decided, 1, 0) })
	if r.version > 3 && r.version < 10 {
		return
	}
	r.wrongProducers(func(p *transactor) kmsg.Request { return p.produce(decided, 1, 0) })
	r.asProducer("of two transactional producers", func(p *transactor) kmsg.Request {
		req := p.produce(decided, 1, 0)
		p.producer++
		req.Topics = append(req.Topics, p.produce("write", 2, 0).Topics...)
		return req
	})
}

func addPartitionsScript(r *recorder) {
	add := func(name, topic string, partitions ...int32) {
		r.asProducer(name, func(p *transactor) kmsg.Request { return p.add(topic, partitions...) })
	}
	add("two partitions", decided, 1, 2)
	add("a partition twice", decided, 1, 1)
	add("no partition", decided)
	add("a good and an unknown partition", decided, 1, 99)
	add("unknown topic", "unknown", 0)
	r.asProducer("without a name", func(p *transactor) kmsg.Request { p.id = ""; return p.add(decided, 1) })
	r.wrongProducers(func(p *transactor) kmsg.Request { return p.add(decided, 2) })
}

func addOffsetsScript(r *recorder) {
	r.asProducer("a group", func(p *transactor) kmsg.Request { return p.addGroup("g") })
	r.asProducer("the empty group", func(p *transactor) kmsg.Request { return p.addGroup("") })
	r.asProducer("without a name", func(p *transactor) kmsg.Request { p.id = ""; return p.addGroup("g") })
	r.wrongProducers(func(p *transactor) kmsg.Request { return p.addGroup("g") })
}

func txnOffsetCommitScript(r *recorder) {
	group := r.of("good")
	stage := func(name, topic string, partition int32, change func(*kmsg.TxnOffsetCommitRequest)) {
		r.asProducer(name, func(p *transactor) kmsg.Request {
			p.must(p.addGroup(group))
			req := p.stage(group, topic, partition)
			change(req)
			return req
		})
	}
	same := func(*kmsg.TxnOffsetCommitRequest) {}
	stage("without members", "read", 0, same)
	stage("unknown topic", "unknown", 0, same)
	stage("unknown partition", "read", 99, same)
	stage("no topic", "read", 0, func(q *kmsg.TxnOffsetCommitRequest) { q.Topics = nil })
	noPartition := func(q *kmsg.TxnOffsetCommitRequest) { q.Topics[0].Partitions = nil }
	stage("a topic without a partition", "read", 0, noPartition)
	stage("an unknown topic without a partition", "unknown", 0, noPartition)
	stage("long metadata", "read", 0, func(q *kmsg.TxnOffsetCommitRequest) {
		q.Topics[0].Partitions[0].Metadata = new(strings.Repeat("x", 5000))
	})
	stageAsMember(r)
	r.asProducer("outside of its transaction", func(p *transactor) kmsg.Request { return p.stage(group, "read", 0) })
	r.wrongProducers(func(p *transactor) kmsg.Request { return p.stage("g", "read", 0) })
}

// stageAsMember stages offsets of a consumer group with one member, in generation 1.
func stageAsMember(r *recorder) {
	group := r.of("members")
	r.joined(group, true)
	stage := func(name string, generation int32, member func(known string) string) {
		r.asProducer(name, func(p *transactor) kmsg.Request {
			p.must(p.addGroup(group))
			req := p.stage(group, "read", 0)
			req.Generation, req.MemberID = generation, member(p.members[group])
			return req
		})
	}
	stage("from outside of the members", -1, func(string) string { return "" })
	if r.version >= 3 {
		stage("a member", 1, func(known string) string { return known })
		stage("another generation", 7, func(known string) string { return known })
		stage("an unknown member", 1, func(string) string { return "nobody" })
	}
}

func endTxnScript(r *recorder) {
	for _, commit := range []bool{true, false} {
		name := map[bool]string{true: "commit", false: "abort"}[commit]
		open := func(p *transactor) *transactor { p.must(p.add(decided, 1)); return p }
		r.asProducer(name, func(p *transactor) kmsg.Request { return open(p).end(commit) })
		r.asProducer(name+" again", func(p *transactor) kmsg.Request { open(p).finish(commit); return p.end(commit) })
		r.asProducer(name+" after the other outcome", func(p *transactor) kmsg.Request { open(p).finish(!commit); return p.end(commit) })
		r.asProducer(name+" without a transaction", func(p *transactor) kmsg.Request { return p.end(commit) })
	}
	r.asProducer("without a name", func(p *transactor) kmsg.Request { p.id = ""; return p.end(true) })
	r.wrongProducers(func(p *transactor) kmsg.Request { return p.end(true) })
}

func describeProducersScript(r *recorder) {
	r.add("an open transaction", describeProducers(decided, 0))
	r.add("no producer", describeProducers("read", 0, 1))
	r.add("unknown partition", describeProducers("read", 99))
	r.add("unknown topic", describeProducers("unknown", 0))
	r.add("bad topic name", describeProducers("a b", 0))
	r.add("no topic", &kmsg.DescribeProducersRequest{})
}

func describeTransactionsScript(r *recorder) {
	for _, id := range []string{"kept-open", "kept-staging", "kept-done", "kept-empty", "unknown", ""} {
		r.add("the id "+strings.TrimPrefix(id, "kept-"), describeIDs(id))
	}
	r.add("no id", describeIDs())
}

func listTransactionsScript(r *recorder) {
	list := func(name string, change func(*kmsg.ListTransactionsRequest)) {
		req := kmsg.NewPtrListTransactionsRequest()
		change(req)
		r.add(name, req)
	}
	list("all", func(*kmsg.ListTransactionsRequest) {})
	list("by states", func(q *kmsg.ListTransactionsRequest) { q.StateFilters = []string{"Empty", "Dead", "ongoing"} })
	list("by an unknown producer id", func(q *kmsg.ListTransactionsRequest) { q.ProducerIDFilters = []int64{1 << 30} })
	if r.version >= 1 {
		list("open for a moment", func(q *kmsg.ListTransactionsRequest) { q.StateFilters, q.DurationFilterMillis = []string{"Ongoing"}, 0 })
		list("for longer than a day", func(q *kmsg.ListTransactionsRequest) { q.DurationFilterMillis = 86_400_000 })
	}
	if r.version >= 2 {
		for _, pattern := range []string{"kept-(open|done)", "kept", "", "("} {
			list(fmt.Sprintf("by the pattern %q", pattern), func(q *kmsg.ListTransactionsRequest) { q.TransactionalIDPattern = &pattern })
		}
	}
}

// fetchTransactions reads the topic decided with each isolation level.
func fetchTransactions(r *recorder) {
	for isolation := range int8(2) {
		for offset := range int64(6) {
			req := fetchRequest(decided, 0, offset)
			req.IsolationLevel = isolation
			r.add(fmt.Sprintf("transactions from %d with isolation %d", offset, isolation), req)
		}
	}
}

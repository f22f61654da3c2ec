//go:build e2e

package protocol

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// scripted is a producer of either transaction protocol, which notes the responses to its steps.
type scripted struct {
	*transactor
	isSecond bool
	topic    string
	said     map[string]string // by step
}

// step notes the error code, and how the response changes the producer id and epoch. The producer then goes on with these.
func (p *scripted) step(name string, req kmsg.Request) {
	resp := p.ask(req)
	if p.err != nil {
		return
	}
	p.said[name] = harness.CodeName(firstCode(resp))

	producer, epoch := int64(-1), int16(-1)
	switch resp := resp.(type) {
	case *kmsg.InitProducerIDResponse:
		producer, epoch = resp.ProducerID, resp.ProducerEpoch
	case *kmsg.EndTxnResponse:
		producer, epoch = resp.ProducerID, resp.ProducerEpoch
	}
	if firstCode(resp) == 0 && producer >= 0 {
		p.said[name] += fmt.Sprintf(", epoch %d, new id %t", epoch, producer != p.producer)
		p.producer, p.epoch = producer, epoch
	}
}

// batch adds the partition first, if the protocol requires that.
func (p *scripted) batch(partition, sequence int32) kmsg.Request {
	if !p.isSecond {
		p.must(p.add(p.topic, partition))
	}
	return p.unaddedBatch(partition, sequence)
}

func (p *scripted) unaddedBatch(partition, sequence int32) kmsg.Request {
	req := p.produce(p.topic, partition, sequence)
	if p.isSecond {
		req.Version = 12
	}
	return req
}

func (p *scripted) offsets() kmsg.Request {
	req := p.stage(p.id, p.topic, 0)
	if p.isSecond {
		req.Version = 5
	} else {
		p.must(p.addGroup(p.id))
	}
	return req
}

func (p *scripted) ending(commit bool) kmsg.Request {
	req := p.end(commit)
	if p.isSecond {
		req.Version = 5
	}
	return req
}

func (p *scripted) awaitState(want string) {
	p.until(func(ctx context.Context) error {
		resp, err := harness.RawCall[*kmsg.DescribeTransactionsResponse](ctx, p.addr, describeIDs(p.id))
		if err == nil && resp.TransactionStates[0].State != want {
			err = fmt.Errorf("%+v, want %s", resp.TransactionStates[0], want)
		}
		return err
	})
}

func delayedBatch(p *scripted) {
	p.step("a batch", p.batch(0, 0))
	delayed, delayedOffsets := p.batch(1, 0), p.offsets()
	p.step("the abort", p.ending(false))

	p.step("the next offsets", p.offsets())
	p.step("the next batch", p.batch(2, 0))
	p.batch(1, 0)
	p.step("the delayed batch", delayed)
	p.step("the delayed offsets", delayedOffsets)
	p.step("the commit", p.ending(true))
}

func retriedEnd(p *scripted) {
	for partition, commit := range []bool{true, false} {
		name := map[bool]string{true: "the commit", false: "the abort"}[commit]
		p.step("a batch before "+name, p.batch(int32(partition), 0))
		end, other := p.ending(commit), p.ending(!commit)
		p.step(name, end)
		p.step(name+" again", end)
		p.step("the other outcome after "+name, other)
	}
	p.step("an abort without a batch", p.ending(false))
}

func timedOut(p *scripted) {
	short := p.init()
	short.TransactionTimeoutMillis = 2000
	p.step("a short timeout", short)
	p.step("a batch", p.batch(0, 0))
	p.awaitState("CompleteAbort")

	p.step("a batch after the timeout", p.unaddedBatch(0, 1))
	p.step("the commit", p.ending(true))
	p.step("the abort", p.ending(false))
	p.step("the next epoch", p.init())
	p.step("the next batch", p.batch(1, 0))
	p.step("the next commit", p.ending(true))
}

func exhaustedEpoch(p *scripted) {
	conn := &harness.KeptConn{Addr: p.addr}
	defer conn.Close()
	for p.err == nil && p.epoch < math.MaxInt16-1 {
		var resp kmsg.Response
		if resp, p.err = conn.RoundTrip(p.ctx, p.init()); p.err == nil {
			p.epoch = resp.(*kmsg.InitProducerIDResponse).ProducerEpoch
			p.err = kerr.ErrorForCode(firstCode(resp))
		}
	}

	p.step("a batch", p.batch(0, 0))
	commit, delayed := p.ending(true), p.unaddedBatch(1, 0)
	p.step("the commit", commit)
	p.step("the commit again", commit)
	p.awaitState("CompleteCommit")
	if !p.isSecond {
		p.step("the next epoch", p.init())
	}
	p.step("the next batch", p.batch(0, 0))
	p.step("a delayed batch", delayed)
	p.step("the next commit", p.ending(true))
}

// intendedDifferences has Kafka's response and the node's, for the steps in which the node differs on purpose.
var intendedDifferences = map[string][2]string{
	// A producer may abort a transaction that has timed out, and go on.
	"timeout-first: the abort": {"PRODUCER_FENCED", "NONE"},
	// An epoch that has ended another way is fenced, as after a timeout in the first protocol.
	"timeout-second: the commit":                         {"INVALID_TXN_STATE", "PRODUCER_FENCED"},
	"retried-second: the other outcome after the commit": {"INVALID_TXN_STATE", "PRODUCER_FENCED"},
	"retried-second: the other outcome after the abort":  {"INVALID_TXN_STATE", "PRODUCER_FENCED"},
}

// TestBothTransactionProtocols compares the courses of a transaction that take several requests.
func TestBothTransactionProtocols(t *testing.T) {
	plain, n := startPair(t, harness.RunDir(t), func(*harness.Broker) []string {
		return []string{"transaction.abort.timed.out.transaction.cleanup.interval.ms=500"}
	})
	if err := (&harness.Side{Name: "kafka", Addr: plain.Addr()}).Prepare(t.Context()); err != nil {
		t.Fatal(err)
	}

	scripts := map[string]func(*scripted){"delayed": delayedBatch, "retried": retriedEnd, "timeout": timedOut, "exhausted": exhaustedEpoch}
	for name, script := range scripts {
		for _, protocol := range []string{"first", "second"} {
			id := name + "-" + protocol
			t.Run(id, func(t *testing.T) {
				t.Parallel()
				var kafka, node map[string]string
				var both sync.WaitGroup
				both.Go(func() { kafka = runScript(t, plain.Addr(), id, script) })
				both.Go(func() { node = runScript(t, n.KafkaAddr(), id, script) })
				both.Wait()

				for _, step := range slices.Sorted(maps.Keys(kafka)) {
					want, differs := intendedDifferences[id+": "+step]
					if !differs {
						want = [2]string{kafka[step], kafka[step]}
					}
					if got := [2]string{kafka[step], node[step]}; got != want {
						t.Errorf("%s: Kafka and the node say %q, want %q", step, got, want)
					}
				}
			})
		}
	}
}

// runScript gives the producer a topic with the name of its transactional id.
func runScript(t *testing.T, addr, id string, script func(*scripted)) map[string]string {
	if err := harness.CreateLocalTopic(t.Context(), addr, id, 3); err != nil {
		t.Error(err)
		return nil
	}
	p := &scripted{transactor: newTransactor(t.Context(), addr, id), isSecond: strings.HasSuffix(id, "second"), topic: id, said: map[string]string{}}
	script(p)
	if p.err != nil {
		t.Errorf("at %s: %v", addr, p.err)
	}
	return p.said
}

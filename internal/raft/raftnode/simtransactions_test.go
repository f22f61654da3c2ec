package raftnode

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/raft/proposer"
)

// simTransactionsTP is in the load's group.
var simTransactionsTP = fsm.TP{Topic: loadTP.Topic + 1}

// simCatalog plays the coordinator and its producers, and brokers that now and then refuse a batch. It
// works in steps. The responses of a step are acknowledged only if no truncation follows it.
type simCatalog struct {
	w      *simWorld
	ledger *simLedger
	rnd    *rand.Rand

	producers [3]simWriter
	number    uint64 // of the last transaction
	record    uint64 // of the last record
	acked     map[uint64]int64
	stored    int64 // the brokers have the log up to here

	// One of these is repeated until it has a result, and nothing else is sent meanwhile.
	truncation *fsm.Truncate
	endedBelow uint64

	lateBatches  []simSent     // of transactions that have ended
	lateCommands []fsm.Command // that have a result
}

// simWriter is a transactional id.
type simWriter struct {
	simProducer
	epoch int16
	partlog.Transaction
	open    bool
	outcome partlog.Outcome
	pending []simSent // not acknowledged
	records int       // acknowledged
}

// simSent is a batch, with its transaction unless it is plain.
type simSent struct {
	*simBatch
	in *partlog.Transaction
}

// simStep is what is under way at once.
type simStep struct {
	node    *Node
	wait    sync.WaitGroup
	mu      sync.Mutex
	results map[*simBatch]fsm.PartResult
	ends    map[*simWriter]fsm.Result
}

func newSimCatalog(w *simWorld) *simCatalog {
	c := &simCatalog{w: w, rnd: rand.New(rand.NewPCG(w.plan.Seed, 5)), acked: make(map[uint64]int64),
		ledger: &simLedger{w: w, entries: make(map[uint64]string), decided: make(map[partlog.Writer]partlog.Outcome)}}
	for i := range c.producers {
		c.producers[i].id = fsm.ClientProducerBase + int64(i)
	}
	return c
}

func (w *simWorld) count(f func(*simCounts)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(&w.counts)
}

// Failed implements proposer.Sink.
func (s *simStep) Failed(*proposer.Batch, error) { s.wait.Done() }

// Committed implements proposer.Sink.
func (s *simStep) Committed(batches []*proposer.Batch, _ *fsm.Result, stored func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range batches {
		s.results[b.Owner.(*simBatch)] = b.Result
		s.wait.Done()
	}
	go stored()
}

func (s *simStep) send(b simSent) {
	s.wait.Add(1)
	s.node.Group(1).ProposeBatch(simTransactionsTP, &proposer.Batch{Part: b.part, Transaction: b.in, Proposed: time.Now(), OutcomeTimeout: time.Second, Owner: b.simBatch}, s)
}

func simSubmit(n *Node, cmd fsm.Command) (fsm.Result, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return n.submitTo(ctx, n.Group(1), 0, true, cmd)
}

func (c *simCatalog) run(ctx context.Context) {
	for ; ctx.Err() == nil; _ = simPause(ctx, 20+c.w.plan.Pause/3) {
		c.step(false)
	}
}

// finish returns an error until every transaction has ended.
func (c *simCatalog) finish(context.Context) error {
	c.step(true)
	if c.truncation != nil || c.endedBelow != 0 || slices.ContainsFunc(c.producers[:], func(p simWriter) bool { return p.open }) {
		return errors.New("some are open")
	}
	return nil
}

func (c *simCatalog) step(closing bool) {
	n := c.w.leader()
	switch {
	case n == nil:
	case c.truncation != nil:
		cmd := fsm.Control(fsm.KindTruncate, *c.truncation)
		if _, err := simSubmit(n, cmd); err == nil {
			c.truncation, c.lateCommands = nil, append(c.lateCommands, cmd)
		}
	case c.endedBelow != 0:
		c.endBelow(n)
	case !closing && c.rnd.IntN(25) == 0 && !slices.ContainsFunc(c.producers[:], func(p simWriter) bool { return p.outcome != partlog.Undecided }):
		c.forget()
	default:
		c.exchange(n, closing)
	}
}

// forget is a recovery of the catalog: only EndTransactionsBelow ends what was open.
func (c *simCatalog) forget() {
	for i := range c.producers {
		if p := &c.producers[i]; p.open {
			c.ledger.decide(p.Writer, partlog.Abort)
			c.ended(p)
			p.Writer = partlog.Writer{}
		}
	}
	c.endedBelow = c.number + 1
}

func (c *simCatalog) endBelow(n *Node) {
	cmd := fsm.Control(fsm.KindEndTransactionsBelow, fsm.EndTransactionsBelow{Number: c.endedBelow})
	r, err := simSubmit(n, cmd)
	if err != nil {
		return
	}
	var items []simItem
	var index uint64
	// Brokers fill the ledger. While the witness leads, they learn of the commit with its next message.
	for try := 0; try < 40 && index < r.At.Index; try++ {
		_ = simPause(context.Background(), 5)
		items, index = c.ledger.from(c.stored)
	}
	if index < r.At.Index {
		return
	}
	if len(items) > 0 {
		c.stored = items[len(items)-1].End()
	}
	c.endedBelow, c.lateCommands = 0, append(c.lateCommands, cmd)
	c.w.count(func(n *simCounts) { n.EndsBelow++ })
}

// exchange sends what each producer has to send, plain batches, and a late batch and command.
func (c *simCatalog) exchange(n *Node, closing bool) {
	s := &simStep{node: n, results: make(map[*simBatch]fsm.PartResult), ends: make(map[*simWriter]fsm.Result)}
	plain := []simSent{{simBatch: c.batch(simPlain)}, {simBatch: c.batch(simPlain)}}
	s.send(plain[0])
	for _, i := range c.rnd.Perm(len(c.producers)) {
		p := &c.producers[i]
		c.advance(p, closing)
		if p.outcome != partlog.Undecided {
			cmd := c.end(p)
			s.wait.Go(func() {
				if r, err := simSubmit(n, cmd); err == nil {
					s.mu.Lock()
					defer s.mu.Unlock()
					s.ends[p] = r
				}
			})
		}
		for _, b := range p.pending { // beside an abort, too
			s.send(b)
		}
	}
	s.send(plain[1])
	var late simSent
	if len(c.lateBatches) > 0 {
		late = c.lateBatches[max(0, len(c.lateBatches)-1-c.rnd.IntN(8))]
		s.send(late)
	}
	if len(c.lateCommands) > 0 {
		cmd := c.lateCommands[max(0, len(c.lateCommands)-1-c.rnd.IntN(8))]
		s.wait.Go(func() { _, _ = simSubmit(n, cmd) }) // the ledger sees it if it does anything
	}
	s.wait.Wait()
	if r, ok := s.results[late.simBatch]; ok {
		c.w.count(func(n *simCounts) { n.LateBatches++ })
		if r.Verdict != fsm.Rejected {
			c.w.faultf("a batch of transaction %+v, which has ended, is answered %+v", *late.in, r)
		}
	}
	if closing || c.rnd.IntN(5) > 0 || !c.refuse() {
		c.acknowledge(s, plain)
	}
}

// advance begins a transaction, adds batches to it, or decides it.
func (c *simCatalog) advance(p *simWriter, closing bool) {
	if !p.open && !closing {
		c.number++
		if p.open, p.Number, p.Turn = true, c.number, p.Turn+1; p.Producer == 0 || c.rnd.IntN(6) == 0 {
			p.Writer = partlog.NewWriter(c.number)
		}
	}
	switch luck := c.rnd.IntN(6); {
	case !p.open || p.outcome != partlog.Undecided:
	case luck == 0 || closing && len(p.pending) > 0 && luck < 3:
		p.outcome = partlog.Abort
	case len(p.pending) == 0 && (closing || luck < 3 && p.records > 0):
		p.outcome = partlog.Commit
	case !closing:
		for range 1 + c.rnd.IntN(2) - len(p.pending) {
			p.pending = append(p.pending, c.inTransaction(p))
		}
	}
	if p.outcome != partlog.Undecided {
		c.ledger.decide(p.Writer, p.outcome)
	}
}

func (c *simCatalog) batch(by simProducer) *simBatch {
	c.record += 2
	return newSimBatch(by, false, []uint64{c.record - 1, c.record}[c.rnd.IntN(2):]...)
}

func (c *simCatalog) inTransaction(p *simWriter) simSent {
	const checksum, attributes, epoch, transactional = 17, 21, 51, 0x10
	b := c.batch(p.simProducer)
	p.sequence += int32(len(b.numbers))
	raw := b.part.Batch
	raw[attributes+1] |= transactional
	binary.BigEndian.PutUint16(raw[epoch:], uint16(p.epoch))
	binary.BigEndian.PutUint32(raw[checksum:], crc32.Checksum(raw[attributes:], castagnoli))
	return simSent{b, new(p.Transaction)}
}

func (c *simCatalog) end(p *simWriter) fsm.Command {
	endedBelow := p.Number
	for _, other := range c.producers {
		if other.open {
			endedBelow = min(endedBelow, other.Number)
		}
	}
	return fsm.Control(fsm.KindEndTransaction, fsm.EndTransaction{Transaction: p.Transaction, Outcome: p.outcome, Partitions: []fsm.TP{simTransactionsTP}, CompletedBelow: endedBelow})
}

// refuse lets the brokers refuse a batch that they do not have yet, if there is one.
func (c *simCatalog) refuse() bool {
	_ = simPause(context.Background(), 5)
	items, _ := c.ledger.from(c.stored)
	if items = slices.DeleteFunc(items, func(it simItem) bool { return it.Kind == partlog.Marker }); len(items) == 0 {
		return false
	}
	it := items[c.rnd.IntN(len(items))]
	c.truncation = &fsm.Truncate{TP: simTransactionsTP, Index: it.Command.Index, Offset: it.Base, Hash: it.HashBefore, Sequence: it.NextBefore.Sequence}
	return true
}

// acknowledge takes the responses of a step, whose items the brokers have stored.
func (c *simCatalog) acknowledge(s *simStep, plain []simSent) {
	taken := func(b simSent) bool {
		r, ok := s.results[b.simBatch]
		if ok = ok && r.Verdict != fsm.Rejected; ok {
			for i, number := range b.numbers {
				c.acked[number] = r.BaseOffset + int64(i)
			}
			c.stored = max(c.stored, r.BaseOffset+int64(len(b.numbers)))
		}
		return ok
	}
	for _, b := range plain {
		taken(b)
	}
	for i := range c.producers {
		p := &c.producers[i]
		for len(p.pending) > 0 && taken(p.pending[0]) {
			p.pending, p.records = p.pending[1:], p.records+len(p.pending[0].numbers)
		}
		if len(p.pending) > 0 && p.outcome == partlog.Undecided {
			if r, ok := s.results[p.pending[0].simBatch]; ok {
				c.w.faultf("the next batch of transaction %+v is answered %+v", p.Transaction, r)
			}
		}
		if r, ok := s.ends[p]; ok {
			c.hasEnded(p, r)
		}
	}
}

func (c *simCatalog) hasEnded(p *simWriter, r fsm.Result) {
	if r.Verdict != fsm.Done || p.records > 0 && len(r.Transaction.Markers) != 1 {
		c.w.faultf("the end of transaction %+v, which has %d records, is answered %+v, %+v", p.Transaction, p.records, r, r.Transaction)
		return
	}
	for _, m := range r.Transaction.Markers {
		c.stored = max(c.stored, m.Offset+1)
	}
	c.w.count(func(n *simCounts) {
		if p.outcome == partlog.Commit {
			n.Committed++
		} else {
			n.Aborted++
		}
	})
	c.lateCommands = append(c.lateCommands, c.end(p))
	c.ended(p)
}

// ended makes a producer ready for its next transaction. If it has given up batches, it takes a new epoch.
func (c *simCatalog) ended(p *simWriter) {
	if len(p.pending) > 0 {
		p.epoch, p.sequence = p.epoch+1, 0
	}
	c.lateBatches = append(c.lateBatches, p.pending...)
	if len(p.pending) == 0 && p.records > 0 {
		// The next batch would have the right sequence.
		c.lateBatches = append(c.lateBatches, c.inTransaction(new(*p)))
	}
	p.open, p.outcome, p.pending, p.records = false, partlog.Undecided, nil, 0
}

// agree returns an error unless every node has the ledger's log.
func (c *simCatalog) agree() (err error) {
	for _, m := range c.w.machines {
		n := m.running()
		if n == nil {
			return fmt.Errorf("node %d is down", m.id)
		}
		n.Group(1).Read(func(g *fsm.Group) { err = c.ledger.agrees(g.Partitions[simTransactionsTP]) })
		if err != nil {
			return fmt.Errorf("node %d: %w", m.id, err)
		}
	}
	return nil
}

// Transactions are open whenever a node starts from a snapshot, or a leader is lost.
func TestTransactionsOutliveTheirNodes(t *testing.T) {
	t.Parallel()
	plan := &simPlan{Seed: 1, Nodes: 3, Store: StoreWAL, Pause: 30}
	for i := range 6 {
		plan.Events = append(plan.Events, simEvent{At: time.Duration(1+2*i) * time.Second, Kind: []string{simKill, simPower}[i%2], Node: int32(1 + i%3), For: time.Second})
	}
	faults, c := simulate(t, plan)
	if len(faults) > 0 || min(c.Committed, c.Aborted, c.LateBatches, c.EndsBelow, c.Truncations, c.MarkersTruncated, c.ResumedOpen) == 0 {
		t.Errorf("%+v\n%s", c, strings.Join(faults, "\n"))
	}
}

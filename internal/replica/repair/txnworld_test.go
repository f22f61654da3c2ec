package repair

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// txnWorld is a copyWorld with three transactional producers beside a plain one.
type txnWorld struct {
	*copyWorld
	number    uint64
	producers [3]txnProducer
	items     []partlog.Item // all that were committed
}

type txnProducer struct {
	open     *partlog.Transaction
	turn     int16
	sequence int32
}

func newTxnWorld(t *testing.T, compacted bool, seed uint64) *txnWorld {
	w := &txnWorld{copyWorld: newCopyWorld(t, compacted)}
	w.rng = rand.New(rand.NewPCG(seed, 34))
	return w
}

func (w *txnWorld) do(cmd fsm.Command) {
	w.t.Helper()
	a := w.apply(cmd)
	if a.Results[0].Verdict == fsm.Rejected {
		w.t.Fatalf("rejected: %+v", a.Results[0])
	}
	for _, it := range a.Items {
		w.items = append(w.items, it.Item)
	}
	w.follow(w.full)
}

// follow gives a broker what it lacks from the Raft log.
func (w *txnWorld) follow(p *partLog) {
	w.t.Helper()
	for _, it := range w.items {
		if it.Base < p.end {
			continue
		}
		if err := p.append(sent(it)); err != nil || p.end != it.End() {
			w.t.Fatalf("the item at offset %d leaves the log at %d: %v", it.Base, p.end, err)
		}
	}
}

// batch has a record for each key. With a producer it is transactional.
func (w *txnWorld) batch(producer int64, sequence int32, keys string) kafkawire.Batch {
	var records []kafkawire.Record
	for _, key := range []byte(keys) {
		value := fmt.Sprint(w.rng.Uint32())
		payload := append(binary.AppendVarint([]byte{2, key}, int64(len(value))), value...)
		records = append(records, kafkawire.Record{TimestampMs: 1_700_000_000_000 + int64(w.index), Payload: append(payload, 0)})
	}
	b, err := kafkawire.AppendBatch(nil, int8(2*w.rng.IntN(2)), records, producer, int16(min(producer, 0)), sequence)
	if err != nil {
		w.t.Fatal(err)
	}
	if producer >= 0 {
		b[22] |= 0x10
	}
	return sealed(b)
}

func (w *txnWorld) plain(keys string) { w.do(fsm.AppendCommand(copyTP, w.batch(-1, -1, keys))) }

// write appends to a producer's transaction, and begins one if it has none.
func (w *txnWorld) write(producer int, keys string) {
	p := &w.producers[producer]
	if p.open == nil {
		w.number++
		p.open = &partlog.Transaction{Number: w.number, Producer: partlog.NewWriter(uint64(producer)).Producer, Turn: p.turn}
		p.turn++
	}
	w.do(fsm.AppendInTransactionCommand(copyTP, *p.open, w.batch(fsm.ClientProducerBase+int64(producer), p.sequence, keys)))
	p.sequence += int32(len(keys))
}

func (w *txnWorld) end(producer int, o partlog.Outcome) {
	if p := &w.producers[producer]; p.open != nil {
		w.do(fsm.Control(fsm.KindEndTransaction, fsm.EndTransaction{Transaction: *p.open, Outcome: o, Partitions: []fsm.TP{copyTP}}))
		p.open = nil
	}
}

// mix commits n random steps.
func (w *txnWorld) mix(n int) {
	for range n {
		from := w.rng.IntN(6)
		keys, producer := "abcdefgh"[from:from+1+w.rng.IntN(3)], w.rng.IntN(len(w.producers))
		switch w.rng.IntN(6) {
		case 0:
			w.plain(keys)
		case 1, 2:
			w.end(producer, partlog.Commit+partlog.Outcome(w.rng.IntN(2)))
		default:
			w.write(producer, keys)
		}
	}
}

func (w *txnWorld) endAll() {
	for producer := range w.producers {
		w.end(producer, partlog.Commit+partlog.Outcome(w.rng.IntN(2)))
	}
}

// copyUpTo copies up to an earlier state, as if that were the checkpoint.
func (w *txnWorld) copyUpTo(checkpoint *fsm.Group) error {
	now := w.group
	defer func() { w.group = now }()
	w.group = checkpoint
	return w.fill(copyContext(w.t))
}

func (w *txnWorld) checkpoint() *fsm.Group { return w.group.OnlyPartition(copyTP) }

// connect does what a lane does after a copy.
func (w *txnWorld) connect() {
	w.t.Helper()
	if _, err := w.c.RestoreLogStart(w.t.Context(), w.p, 0, w.local.start, w.local.end); err != nil {
		w.t.Fatal(err)
	}
}

// becomePeer makes the local broker the only peer of an empty one.
func (w *txnWorld) becomePeer() *partLog {
	peer := w.local.copyOf(w.local.end)
	peer.end, peer.txns, peer.adopted = w.local.end, w.local.txns, w.p.adopted
	peer.pid, peer.epoch, peer.seq = w.local.pid, w.local.epoch, w.local.seq
	w.local.empty()
	w.p.flatEnd, w.peers.order, w.peers.logs[9] = 0, []int32{9}, peer
	return peer
}

// scrub reads the local broker's log, and returns the reason of a quarantine.
func (w *txnWorld) scrub() string {
	w.t.Helper()
	s := NewScrubber(nil, ScrubConfig{Broker: w.local}, hclog.NewNullLogger())
	for w.p.findings = nil; len(w.p.findings) == 0; {
		if more, err := s.step(w.t.Context(), s.logOf(w.p), scrubBytes); err != nil && len(w.p.findings) == 0 {
			w.t.Fatal(err)
		} else if !more && err == nil {
			return ""
		}
	}
	return w.p.findings[0]
}

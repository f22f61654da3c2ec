package apply

import (
	"fmt"
	"math/rand"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
)

// Four producers' transactions and plain batches share two partitions. Connections are cut, above
// all at markers, and what they held lands at any later time. The node restarts, the broker loses the
// end of its logs, and batches are truncated. Every item ends up in its place.
func TestRandomTransactions(t *testing.T) {
	t.Parallel()
	for seed := range int64(8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			randomTransactions(t, seed)
		})
	}
}

// transactors play producers and their coordinator.
type transactors struct {
	*world
	rnd       *rand.Rand
	newest    uint64
	producers [4]transactor
	poisoned  bool // a refused batch is in the log, so no end gets a response
}

type transactor struct {
	partlog.Transaction
	outcome    partlog.Outcome
	unanswered bool // its end
}

func randomTransactions(t *testing.T, seed int64) {
	w := newPlayedWorld(t, func(w *world, c *Config) {
		if seed%2 == 1 {
			checkpointing(w, c)
		}
		if seed%4 >= 2 {
			c.LaneBytes, c.GroupBytes = 500, 1500
		}
	})
	w.open(1, 1, "a", 0, 1)
	w.played.do(func() { w.played.misbehave(rand.New(rand.NewSource(seed))) })
	m := &transactors{world: w, rnd: rand.New(rand.NewSource(seed))}
	for i := range m.producers {
		m.producers[i] = transactor{Writer: partlog.NewWriter(uint64(i)), outcome: partlog.Abort}
	}
	for range 12 {
		m.steps(12)
		w.hasten(func() bool { return w.applier.Ready(tpA, w.end(tpA)-int64(m.rnd.Intn(8))) })
		switch m.rnd.Intn(4) {
		case 0:
			w.restart()
		case 1:
			w.played.do(func() { w.played.crash(m.rnd.Intn(12)) })
		case 2:
			m.truncation()
		}
	}
	for i := range m.producers {
		m.finish(&m.producers[i])
	}
	w.send(tpA, 1)
	w.send(tpB, 1)
	w.settled()
	w.played.do(w.played.landAll)
	w.restart()
	w.settled()
	for _, tp := range w.partitions() {
		if stable, _ := w.played.StableOffset(t.Context(), "a", tp.Partition); stable != w.end(tp) {
			t.Errorf("%s: stable up to %d of %d", tp, stable, w.end(tp))
		}
	}
}

// misbehave makes the broker refuse poison, and anything else now and then. b.mu is held.
func (b *playedBroker) misbehave(rnd *rand.Rand) {
	b.before = func(string) {
		if len(b.zombies) > 0 && rnd.Intn(5) == 0 {
			b.land(rnd.Intn(len(b.zombies)))
		}
	}
	b.judge = func(a broker.Append) (outcome, int16) {
		n, cuts := rnd.Intn(100), 3
		if a.Marker != nil {
			cuts = 40
			if a.Marker.CoordinatorEpoch%8 >= 3 { // restarts need attempts too
				cuts = 0
			}
		}
		switch {
		case isPoison(a):
			return pass, kerr.InvalidRecord.Code
		case n < cuts:
			return []outcome{zombie, zombie, zombie, lostBefore, lostAfter, failed}[rnd.Intn(6)], 0
		case n >= 94:
			return pass, kerr.NotLeaderForPartition.Code
		}
		return pass, 0
	}
}

func (m *transactors) steps(n int) {
	for range n {
		p, tp := &m.producers[m.rnd.Intn(len(m.producers))], []fsm.TP{tpA, tpA, tpB}[m.rnd.Intn(3)]
		switch what := m.rnd.Intn(10); {
		case what < 2:
			m.send(tp, 1+m.rnd.Intn(3))
		case what < 7 || p.outcome != partlog.Undecided:
			for range 1 + m.rnd.Intn(3) {
				m.produce(p, tp, 20)
			}
		default:
			m.finish(p)
		}
	}
}

// produce commits a batch in the producer's transaction, and begins one if it has none.
func (m *transactors) produce(p *transactor, tp fsm.TP, size int) {
	if p.unanswered {
		return
	}
	if p.outcome != partlog.Undecided {
		m.newest++
		p.Number, p.Turn, p.outcome = m.newest, p.Turn+1, partlog.Undecided
	}
	var before int32
	for _, it := range m.want[tp] {
		if it.Kind == partlog.Transactional && it.Writer() == p.Writer {
			before += it.Count
		}
	}
	m.fill++
	m.commit(1, inTransaction(tp, p.Transaction, before, makeBatch(int32(1+m.rnd.Intn(3)), size, m.fill)))
}

func (m *transactors) finish(p *transactor) {
	if p.Number == 0 {
		return
	}
	if p.outcome == partlog.Undecided {
		p.outcome = partlog.Commit + partlog.Outcome(m.rnd.Intn(2))
	}
	p.unanswered = m.poisoned
	m.commit(1, fsm.Control(fsm.KindEndTransaction, fsm.EndTransaction{Transaction: p.Transaction, Outcome: p.outcome, Partitions: []fsm.TP{tpA, tpB}}))
}

// truncation puts a refused batch and more into tpA, truncates them, and repeats the ends.
func (m *transactors) truncation() {
	at := m.end(tpA)
	if m.poisoned = true; m.rnd.Intn(3) > 0 {
		m.produce(&m.producers[m.rnd.Intn(len(m.producers))], tpA, poisonSize)
	}
	if m.end(tpA) == at {
		m.commit(1, m.appendCmd(tpA, 2, poisonSize))
	}
	m.steps(8)
	m.cutAt(m.refusedAt(tpA, at))
	m.poisoned = false
	for i := range m.producers {
		if p := &m.producers[i]; p.unanswered {
			m.finish(p)
		}
	}
}

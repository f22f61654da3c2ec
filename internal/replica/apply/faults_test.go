package apply

import (
	"fmt"
	"math/rand"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/kafkawire"
)

// Whatever happens to one append, the first or one of five in flight, the broker gets every
// batch once, in its place.
func TestOneAppendGoesWrong(t *testing.T) {
	outcomes := map[string]outcome{"lost before it was sent": lostBefore, "lost before the answer": lostAfter,
		"executed after the next look at the log end": zombie, "answered without an offset": silent, "not executed and answered without an offset": failed}
	for name, f := range outcomes {
		for _, n := range []int{1, 2, 6} {
			t.Run(fmt.Sprintf("%s/append %d", name, n), func(t *testing.T) {
				t.Parallel()
				w := newWorld(t, 1, nil)
				w.open(1, 1, "a", 0, 1)
				if n > 1 {
					w.send(tpA, 3)
					w.settled()
				}
				met := w.local.once(n, f)
				w.send(tpA, 12)
				w.send(tpB, 12)
				<-met
				w.settled()
				w.send(tpA, 6)
				w.settled()
			})
		}
	}
}

// refuse makes the broker fail count appends with an error. With
// NOT_ENOUGH_REPLICAS_AFTER_APPEND kfake appends all the same.
func (w *world) refuse(tp fsm.TP, err *kerr.Error, count int) *kfake.FaultHandle {
	return w.broker.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Topic: w.names[tp.Topic], Partitions: []int32{tp.Partition}, Err: err, Count: count})
}

func TestTemporaryRefusalIsRetried(t *testing.T) {
	for _, err := range []*kerr.Error{kerr.NotEnoughReplicas, kerr.NotLeaderForPartition, kerr.NotEnoughReplicasAfterAppend, kerr.OutOfOrderSequenceNumber, kerr.DuplicateSequenceNumber, kerr.UnknownServerError} {
		t.Run(err.Message, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, 1, nil)
			w.open(1, 1, "a", 0, 1)
			w.refuse(tpA, err, 1) // the very first one, before the broker knows the applier
			w.send(tpA, 10)
			w.settled()
			w.refuse(tpA, err, 3) // later ones are in flight
			w.send(tpA, 30)
			w.send(tpB, 3)
			w.settled()
		})
	}
}

// A broker that does not know the producer accepts any sequence. Until its first response, a
// second batch could take the place of a refused first one.
func TestOneInFlightUntilTheFirstSuccess(t *testing.T) {
	old := time.Now().Add(-48 * time.Hour).UnixMilli()
	for name, c := range map[string]struct {
		at   int64
		want int
	}{"new records": {time.Now().UnixMilli(), backlog.MaxInFlight}, "old records": {old, 1}, "records without a time": {-1, 1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, 1, nil)
			w.open(1, 1, "a", 0)
			var mu sync.Mutex
			var seen int
			w.local.setOutcome(func(broker.Append) outcome { mu.Lock(); defer mu.Unlock(); seen++; return held })
			count := func() int { mu.Lock(); defer mu.Unlock(); return seen }
			for i := range 20 {
				w.commit(1, fsm.AppendCommand(tpA, makeBatchAt(1, 10, byte(i), c.at)))
			}
			w.dealt(1)
			w.await("the first append", func() bool { return count() > 0 })
			if n := count(); n != 1 {
				t.Fatalf("%d appends before the first answer", n)
			}
			w.step() // responds to one
			w.await("appends after the first answer", func() bool { return count() >= 1+c.want })
			if n := count(); n != 1+c.want {
				t.Fatalf("%d appends under way after the first answer, want %d", n-1, c.want)
			}
			w.local.setOutcome(nil)
			w.step()
			w.settled()
		})
	}
}

// step responds to every held append; later ones are held again.
func (w *world) step() {
	w.local.mu.Lock()
	defer w.local.mu.Unlock()
	close(w.local.release)
	w.local.release = make(chan struct{})
}

// A process dies with an append in a socket. The broker executes it after the next process has
// read the log end.
func TestLateAppendOfThePreviousProcess(t *testing.T) {
	for _, before := range []int{0, 7} {
		t.Run(fmt.Sprint(before, " batches before"), func(t *testing.T) {
			w := newWorld(t, 1, nil)
			w.open(1, 1, "a", 0)
			w.send(tpA, before)
			w.settled()
			var mu sync.Mutex
			met := make(chan struct{})
			var once sync.Once
			w.local.setOutcome(func(broker.Append) outcome {
				mu.Lock()
				defer mu.Unlock()
				once.Do(func() { close(met) })
				return zombie
			})
			w.send(tpA, 5)
			<-met
			w.stop()
			w.local.setOutcome(nil)
			w.send(tpA, 3)
			w.start()
			w.settled()
		})
	}
}

func TestQuarantine(t *testing.T) {
	always := func(f outcome) func(*world) {
		return func(w *world) {
			w.local.setOutcome(func(a broker.Append) outcome {
				if a.Partition == tpA.Partition {
					return f
				}
				return pass
			})
		}
	}
	refused := func(err *kerr.Error) func(*world) { return func(w *world) { w.refuse(tpA, err, -1) } }
	cases := map[string]struct {
		trouble func(*world)
		words   string
	}{
		"wrong base offset":  {always(liar), "the broker put the batch committed at offset"},
		"never an offset":    {always(silent), "does not say where"},
		"corrupt":            {refused(kerr.CorruptMessage), "cannot take what the others took"},
		"too large":          {refused(kerr.MessageTooLarge), "cannot take what the others took"},
		"invalid record":     {refused(kerr.InvalidRecord), "cannot take what the others took"},
		"sequence, for good": {refused(kerr.OutOfOrderSequenceNumber), "5 times in a row"},
		"epoch, for good":    {refused(kerr.InvalidProducerEpoch), "5 times in a row"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, 1, nil)
			w.open(1, 1, "a", 0, 1)
			w.send(tpA, 2)
			w.settled()
			c.trouble(w)
			before := w.end(tpA)
			w.send(tpA, 20)
			if strings.HasPrefix(c.words, "cannot take") {
				w.refusedAt(tpA, before)
				if !w.applier.QuarantineRefused(Batch{TP: tpA, Offset: before}, "this broker cannot take what the others took") {
					t.Error("not refused")
				}
			}
			if name != "never an offset" { // the broker has the batch, and the lane finds it
				w.wantQuarantine(tpA, c.words)
			} else {
				w.local.once(1, pass)
			}
			// The other partitions continue, and this one's memory is released.
			w.send(tpB, 30)
			w.send(tpA, 10)
			if err := w.visible(tpB, w.end(tpB)); err != nil {
				t.Fatal(err)
			}
			w.compare(tpB)
			if name != "never an offset" {
				if w.applier.Ready(tpA, before) || !w.applier.Ready(tpB, w.end(tpB)) {
					t.Error("the partition in trouble is served, or the other is not")
				}
				w.await("nothing is held", func() bool { return w.applier.Status(1).QueuedBytes == 0 && w.applier.Status(1).QueuedBatches == 0 })
			}
		})
	}
}

// TestRandomFaults runs several partitions in several groups through random
// faults, restarts of broker and applier, and lost ends of the log.
func TestRandomFaults(t *testing.T) {
	for seed := range int64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			randomFaults(t, seed, broker.Pipelined)
		})
	}
}

func randomFaults(t *testing.T, seed int64, way broker.AppendMode) {
	rnd := rand.New(rand.NewSource(seed))
	w := newWorld(t, 2, func(c *Config) {
		if seed%2 == 1 {
			c.LaneBytes, c.GroupBytes = 2000, 6000
		}
	})
	w.local.appender.SetMode(way)
	w.open(1, 1, "a", 0, 1)
	w.open(2, 1, "a", 2)
	w.open(2, 2, "b", 0)
	tps := w.partitions()
	var mu sync.Mutex
	faults := rand.New(rand.NewSource(seed + 1000))
	unruly := func(broker.Append) outcome {
		mu.Lock()
		defer mu.Unlock()
		switch faults.Intn(60) {
		case 0:
			return lostBefore
		case 1:
			return lostAfter
		case 2:
			if way == broker.Pipelined { // otherwise it would be a repeat that looks like a new batch
				return zombie
			}
		case 3:
			return silent
		}
		return pass
	}
	for range 12 {
		w.local.setOutcome(unruly)
		for range 40 {
			tp := tps[rnd.Intn(len(tps))]
			var cmds []fsm.Command
			for range 1 + rnd.Intn(3) {
				cmds = append(cmds, w.appendCmd(tp, int32(1+rnd.Intn(4)), rnd.Intn(300)))
			}
			w.commit(w.groups[tp], cmds...)
			if rnd.Intn(25) == 0 {
				w.refuse(tp, kerr.NotEnoughReplicas, 1)
			}
		}
		switch rnd.Intn(5) {
		case 0:
			w.broker.stop()
			w.broker.start()
		case 1:
			w.restart()
		case 2: // the log loses its end, without the zombies, which would fill it
			w.local.setOutcome(nil)
			for _, tp := range tps {
				w.send(tp, 1)
			}
			w.settled()
			restore := w.broker.saved()
			for _, tp := range tps {
				w.send(tp, 1+rnd.Intn(8))
			}
			w.settled()
			w.broker.stop()
			restore()
			w.broker.start()
		}
	}
	w.local.setOutcome(nil)
	for _, tp := range tps { // an idle lane may not know yet what its broker lost
		w.send(tp, 1)
	}
	w.settled()
}

func TestCompareFindsEveryDifference(t *testing.T) {
	batch := makeBatch(3, 10, 1)
	it := backlog.Item{Base: 10, Count: 3, Sequence: 77,
		CRC:   kafkawire.CRCWithProducer(batch, partlog.ProducerID(5), 0, 77),
		Batch: batch}
	stored := func(base byte, edit func(b []byte)) kafkawire.Batch {
		b := it.WireBytes(5)
		b[7] = base
		if edit != nil {
			edit(b)
		}
		return b
	}
	cases := map[string]struct {
		got       kafkawire.Batch
		same      bool
		compacted bool // the same for a compacted log
	}{
		"itself":         {stored(10, nil), true, true},
		"another leader": {stored(10, func(b []byte) { b[15] = 9 }), true, true},
		"another offset": {stored(11, nil), false, false},
		"another crc":    {stored(10, func(b []byte) { b[17] ^= 1 }), false, true},
		"another span":   {stored(10, func(b []byte) { b[26] = 1 }), false, false},
		"fewer records":  {stored(10, func(b []byte) { b[60] = 1; b[17] ^= 1 }), false, true},
		"another writer": {stored(10, func(b []byte) { b[50] ^= 1 }), false, false},
		"another number": {stored(10, func(b []byte) { b[56] ^= 1 }), false, false},
	}
	for name, c := range cases {
		if diff := it.WithoutBytes().Compare(5, c.got, false); (diff == "") != c.same {
			t.Errorf("%s: %q", name, diff)
		}
		if diff := it.WithoutBytes().Compare(5, c.got, true); (diff == "") != c.compacted {
			t.Errorf("%s, compacted: %q", name, diff)
		}
	}
}

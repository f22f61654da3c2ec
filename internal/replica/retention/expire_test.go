package retention

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

var testTP = fsm.TP{Topic: 1}

// memLog is a broker's log of batches with one record each.
type memLog struct {
	batches []kafkawire.Batch // by offset; nil: compaction removed it
	start   int64
	read    int // bytes
}

func (l *memLog) LogEnd(context.Context, string, int32) (start, end int64, err error) {
	return l.start, int64(len(l.batches)), nil
}

func (l *memLog) Range(_ context.Context, _ string, _ int32, from, to int64, maxBytes int32) (out []byte, start int64, err error) {
	if from < l.start {
		return nil, l.start, broker.ErrNoBatch
	}
	for _, b := range l.batches[min(from, int64(len(l.batches))):min(to, int64(len(l.batches)))] {
		if len(out) > 0 && len(out)+len(b) > int(maxBytes) {
			break
		}
		out = append(out, b...)
	}
	l.read += len(out)
	return out, l.start, nil
}

func (l *memLog) bytesFrom(offset int64) (n int64) {
	for _, b := range l.batches[offset:] {
		n += int64(len(b))
	}
	return n
}

// world is a partition, its leader's broker and what the leader has read of it. The wall clock is
// the group's, from epochMs on.
type world struct {
	t *testing.T
	*fsm.Group
	log       memLog
	readings  readings
	compacted bool
}

const epochMs = 1_700_000_000_000

func newWorld(t *testing.T, keepSpans bool) *world {
	w := &world{t: t, Group: fsm.NewGroup(1)}
	w.apply(0, fsm.Control(fsm.KindOpen, fsm.Open{Topic: 1, Name: "t", Total: 1, Partitions: []int32{0}}))
	if keepSpans {
		w.keepSpans()
	}
	return w
}

func (w *world) apply(elapsedMs uint32, cmd fsm.Command) {
	w.t.Helper()
	if a, err := w.Apply(w.Index+1, fsm.EncodeEntry(elapsedMs, []fsm.Command{cmd})); err != nil || a.Results[0].Verdict == fsm.Rejected {
		w.t.Fatalf("%+v, %v", a, err)
	}
}

func (w *world) keepSpans()   { w.apply(0, fsm.Control(fsm.KindKeepSpans, fsm.KeepSpans{})) }
func (w *world) nowMs() int64 { return epochMs + w.ClockMs }
func (w *world) pass(ms uint32) {
	w.apply(ms, fsm.Control(fsm.KindExpireProducers, fsm.ExpireProducers{}))
}

func (w *world) write(timestampMs int64, size int) {
	w.t.Helper()
	payload := append(binary.AppendVarint([]byte{1}, int64(size)), make([]byte, size+1)...) // no key, no headers
	b, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{TimestampMs: timestampMs, Payload: payload}}, -1, -1, -1)
	if err != nil {
		w.t.Fatal(err)
	}
	w.apply(0, fsm.AppendCommand(testTP, b))
	binary.BigEndian.PutUint64(b, uint64(len(w.log.batches)))
	w.log.batches = append(w.log.batches, b)
}

// check commits what has expired, in rounds of a small budget, and returns the log start.
func (w *world) check(config map[string]string) int64 {
	w.t.Helper()
	w.Topics[1].Config = config
	for err := errMore; errors.Is(err, errMore); {
		logs := limitedLogs(w.Group, nil)
		if len(logs) == 0 {
			break
		}
		logs[0].end, logs[0].compacted = int64(len(w.log.batches)), w.compacted
		x := &expiry{partitionLog: logs[0], readings: &w.readings, broker: &w.log, now: moment{w.nowMs(), w.ClockMs}, budget: 100 << 10}
		if w.log.start, err = x.newStart(w.t.Context()); err != nil && !errors.Is(err, errMore) {
			w.t.Fatal(err)
		}
		w.apply(0, fsm.Control(fsm.KindLogStart, fsm.LogStart{TP: testTP, Offset: w.log.start}))
	}
	return w.log.start
}

func retention(ms, bytes int64) map[string]string {
	return map[string]string{"retention.ms": strconv.FormatInt(ms, 10), "retention.bytes": strconv.FormatInt(bytes, 10)}
}

// With settings that change, and logs from before the spans, nothing is deleted early, and nothing
// stays much too long.
func TestNothingEarlyAndLittleLate(t *testing.T) {
	for seed := range uint64(9) {
		rng := rand.New(rand.NewPCG(seed, 3))
		w := newWorld(t, seed%3 == 0)
		l := limits{-1, -1}
		const largest = 20_000
		for step := range 1200 {
			w.pass(rng.Uint32N(1 << rng.IntN(12)))
			w.write(w.nowMs()-rng.Int64N(200), rng.IntN(1+rng.IntN(largest)))
			if step == 400*int(seed%3) {
				w.keepSpans()
			}
			if rng.IntN(150) == 0 {
				l = limits{[]int64{-1, 1000, 20_000, 100_000}[rng.IntN(4)], []int64{-1, -1, 0, 200_000, 2_000_000}[rng.IntN(5)]}
			}
			if rng.IntN(10) > 0 || !w.KeepsSpans {
				continue
			}
			before, start := w.log.start, w.check(retention(l.ms, l.bytes))
			kept := w.log.bytesFrom(start)
			for offset := before; offset < start; offset++ {
				if age := w.nowMs() - w.log.batches[offset].MaxTimestamp(); !(l.ms >= 0 && age > l.ms || l.bytes >= 0 && w.log.bytesFrom(offset+1) >= l.bytes) {
					t.Fatalf("seed %d, %+v: offset %d is deleted after %d ms, with %d bytes left", seed, l, offset, age, kept)
				}
			}
			if kept == 0 {
				continue
			}
			if age := w.nowMs() - w.log.batches[start].MaxTimestamp(); l.ms >= 0 && age > l.ms+l.ms/leeway+200 || l.bytes >= 0 && kept > l.bytes+l.bytes/leeway+2*largest {
				t.Fatalf("seed %d, %+v: offset %d stays after %d ms, with %d bytes", seed, l, start, age, kept)
			}
		}
	}
}

func TestSteadyRetentionReadsNothing(t *testing.T) {
	for _, config := range []map[string]string{retention(600_000, -1), retention(-1, 4<<20)} {
		w := newWorld(t, true)
		for step := range 3000 {
			w.pass(1000)
			w.write(w.nowMs(), 5000)
			if step%20 == 0 {
				w.check(config)
			}
		}
		if w.log.start < 2000 || w.log.read > 0 {
			t.Errorf("%v: the log starts at %d, and %d bytes were read", config, w.log.start, w.log.read)
		}
	}
}

// Of a log from before the spans that has not expired, only the beginning is read, and only once.
func TestUnreadLogIsNotReadThrough(t *testing.T) {
	w := newWorld(t, false)
	for range 500 {
		w.write(w.nowMs(), 1000)
	}
	w.keepSpans()
	for range 5 {
		if start := w.check(retention(1000, -1)); start != 0 || w.log.read > firstBytes {
			t.Fatalf("the log starts at %d, and %d bytes were read", start, w.log.read)
		}
	}
}

func TestRecordsWithoutATimestampAgeFromTheirAppend(t *testing.T) {
	for _, keepSpans := range []bool{true, false} {
		w := newWorld(t, keepSpans)
		w.pass(50_000)
		w.write(1, 10)
		w.write(-1, 10)
		w.keepSpans()
		w.pass(9000)
		if start := w.check(retention(10_000, -1)); start != 1 {
			t.Errorf("after 9 s the log starts at %d", start)
		}
		if x := (expiry{partitionLog: limitedLogs(w.Group, nil)[0], readings: &w.readings}); !x.waitsForClock() {
			t.Error("nothing keeps the group's clock going")
		}
		w.pass(2000)
		if start := w.check(retention(10_000, -1)); start != 2 {
			t.Errorf("after 11 s the log starts at %d", start)
		}
	}
}

func TestCompactedLogCountsWithItsPresentSize(t *testing.T) {
	w := newWorld(t, true)
	w.compacted = true
	config := retention(-1, 500_000)
	config["cleanup.policy"] = "compact,delete"
	w.write(w.nowMs(), 1000) // a key that is never written again
	for range 10 {
		for range 200 {
			w.write(w.nowMs(), 1000)
		}
		if start := w.check(config); start != 0 {
			t.Fatalf("the log starts at %d, though it has %d bytes", start, w.log.bytesFrom(0))
		}
		clear(w.log.batches[1 : len(w.log.batches)-1])
	}
	for range 1000 {
		w.write(w.nowMs(), 1000)
	}
	if kept := w.log.bytesFrom(w.check(config)); kept < 500_000 || kept > 550_000 {
		t.Errorf("%d bytes are kept", kept)
	}
}

// A broker that has just lost its log responds as if compaction had removed everything.
func TestEmptyReadDeletesNothing(t *testing.T) {
	w := newWorld(t, false)
	w.write(w.nowMs(), 10)
	w.compacted = true
	clear(w.log.batches)
	if start := w.check(retention(1000, 1000)); start != 0 {
		t.Errorf("the log starts at %d", start)
	}
}

func TestLimits(t *testing.T) {
	defaults := map[string]string{"retention.ms": "5", "retention.bytes": "6", "cleanup.policy": "delete"}
	for _, c := range []struct {
		own, defaults map[string]string
		want          limits
	}{
		{nil, nil, limits{-1, -1}},
		{nil, defaults, limits{5, 6}},
		{map[string]string{"retention.ms": " 7 "}, defaults, limits{7, 6}},
		{map[string]string{"retention.ms": "soon"}, defaults, limits{-1, 6}},
		{map[string]string{"cleanup.policy": "compact"}, defaults, limits{-1, -1}},
		{map[string]string{"cleanup.policy": ""}, defaults, limits{-1, -1}},
		{map[string]string{"cleanup.policy": "compact, delete"}, defaults, limits{5, 6}},
	} {
		if got := limitsOf(c.own, c.defaults); got != c.want {
			t.Errorf("%v with %v: %+v, want %+v", c.own, c.defaults, got, c.want)
		}
	}
}

// peerMemLogs are the other nodes' brokers; one that is missing is down.
type peerMemLogs map[int32]*memLog

func (p peerMemLogs) PeerLog(ctx context.Context, node int32, _ fsm.TP, from int64, maxBytes int32) (int64, []byte, error) {
	l := p[node]
	if l == nil {
		return 0, nil, errors.New("it is down")
	}
	if from >= int64(len(l.batches)) {
		return l.start, nil, nil
	}
	batches, _, err := l.Range(ctx, "", 0, from, int64(len(l.batches)), maxBytes)
	return l.start, batches, err
}

func TestWhichDeletionsOfBrokersAreCommitted(t *testing.T) {
	w := newWorld(t, false)
	for range 100 { // offset n is 100 - n seconds old
		w.write(w.nowMs(), 930)
		w.pass(1000)
	}
	backdated, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{TimestampMs: 5, Payload: append([]byte{1, 0xc4, 0x0e}, make([]byte, 931)...)}}, -1, -1, -1)
	if err != nil {
		t.Fatal(err)
	}
	binary.BigEndian.PutUint64(backdated, 99)
	w.log.batches[99] = backdated // it does not take the ones before it along
	const down, always = -1, 1 << 60
	size := int64(len(w.log.batches[0]))
	for name, c := range map[string]struct {
		starts                   [3]int64 // this node's first
		limits                   limits
		brokerRetentionEnd, want int64
	}{
		"expired, here":                    {[3]int64{40, 0, 20}, limits{50_000, -1}, always, 40},
		"expired, on another node":         {[3]int64{0, 40, down}, limits{50_000, -1}, 0, 40},
		"too large":                        {[3]int64{0, 40, 0}, limits{-1, 60 * size}, 0, 40},
		"not too large":                    {[3]int64{0, 40, 0}, limits{-1, 61 * size}, 0, 0},
		"one missed a longer retention":    {[3]int64{100, 0, 30}, limits{50_000, -1}, always, 30},
		"one missed an endless retention":  {[3]int64{0, 0, 100}, limits{-1, -1}, always, 0},
		"a majority has purged":            {[3]int64{0, 100, 90}, limits{-1, -1}, always, 90},
		"one that is down may have them":   {[3]int64{100, 0, down}, limits{-1, -1}, always, 0},
		"a majority, but not in their job": {[3]int64{100, 100, 10}, limits{-1, -1}, 0, 10},
		"partly in their job":              {[3]int64{100, 100, 10}, limits{-1, -1}, 60, 60},
	} {
		logs := peerMemLogs{}
		for i, start := range c.starts {
			if start != down {
				logs[int32(i+1)] = &memLog{batches: slices.Clone(w.log.batches), start: start}
			}
		}
		s := &reconciliation{self: 1, broker: logs[1], peers: logs,
			unreconciled: &unreconciled{limits: c.limits, end: 100, voters: []int32{1, 2, 3}, brokerRetentionEnd: c.brokerRetentionEnd}}
		if err := s.askStarts(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got, err := s.committableStart(t.Context(), moment{wallMs: w.nowMs()}); got != c.want || err != nil {
			t.Errorf("%s: %d, %v, want %d", name, got, err, c.want)
		}
	}
}

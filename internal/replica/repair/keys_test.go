package repair

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/replica/throttle"
	"lockstep/kafkawire"
)

// keyedWorld is a compacted partition whose records the test knows.
type keyedWorld struct {
	*copyWorld
	keys       []string // by offset
	tombstones []bool
}

// put commits a batch. A key with a leading minus is deleted.
func (w *keyedWorld) put(keys ...string) {
	w.t.Helper()
	var records []kafkawire.Record
	for _, key := range keys {
		key, deleted := strings.CutPrefix(key, "-")
		payload := append(binary.AppendVarint(nil, int64(len(key))), key...)
		if deleted {
			payload = binary.AppendVarint(payload, -1)
		} else {
			payload = append(binary.AppendVarint(payload, 1), 'v')
		}
		records = append(records, kafkawire.Record{TimestampMs: 1_700_000_000_000, Payload: append(payload, 0)})
		w.keys, w.tombstones = append(w.keys, key), append(w.tombstones, deleted)
	}
	batch, err := kafkawire.AppendBatch(nil, 0, records, -1, -1, -1)
	if err != nil {
		w.t.Fatal(err)
	}
	w.store(fsm.AppendCommand(copyTP, batch))
}

// clean removes what is overwritten below upTo, and the tombstones below horizon.
func (w *keyedWorld) clean(p *partLog, upTo, horizon int64) {
	last := make(map[string]int64)
	for offset, key := range w.keys[:upTo] {
		last[key] = int64(offset)
	}
	p.compact(w.t, w.rng, func(offset int64) bool {
		return offset >= upTo || last[w.keys[offset]] == offset && !(w.tombstones[offset] && offset < horizon)
	})
}

// missTombstone gives the local broker a copy that lacks the tombstone of the key at offset 0.
func missTombstone(t *testing.T) *keyedWorld {
	w := &keyedWorld{copyWorld: newCopyWorld(t, true)}
	w.put("deleted", "kept")
	w.local.become(w.full, w.full.end)
	w.put("-deleted", "other")
	w.put("other")
	w.clean(w.peer(2), 5, 5)
	if err := w.fill(t.Context()); err != nil || w.p.gaps == 0 {
		t.Fatalf("%d holes were noted: %v", w.p.gaps, err)
	}
	return w
}

func TestCopyThatMissedATombstoneIsQuarantined(t *testing.T) {
	w := missTombstone(t)
	w.peer(3) // which has not compacted yet
	for _, node := range []int32{2, 3} {
		w.peers.order = []int32{node}
		err := w.c.ProveKeys(t.Context(), w.p)
		if q, is := errors.AsType[*QuarantineError](err); !is || !strings.Contains(q.Reason, "outdated: offset 0: a key has the value at offset 0 on this broker, and no value") {
			t.Errorf("compared with node %d: %v", node, err)
		}
	}
	w.peers.order, w.c.cfg.Alone = nil, func() bool { return true }
	if err := w.c.ProveKeys(t.Context(), w.p); err != nil {
		t.Errorf("as the only member: %v", err)
	}
	w.local.empty()
	w.peers.order, w.c.cfg.Alone = []int32{2, 3}, nil
	if err := errors.Join(w.fill(t.Context()), w.c.ProveKeys(t.Context(), w.p)); err != nil {
		t.Errorf("a new copy: %v", err)
	}
}

func TestFillerOfAPeerIsAHole(t *testing.T) {
	w := missTombstone(t)
	w.peers.logs[2].become(w.local, w.local.end)
	w.local.become(w.full, 2)
	w.p.gaps = 0
	if err := w.fill(t.Context()); err != nil || w.p.gaps == 0 {
		t.Errorf("%d holes were noted: %v", w.p.gaps, err)
	}
}

// A copy does not take over what one peer's broker has deleted by itself, and a new copy forgets it.
func TestCopyPrefersTheLongestLog(t *testing.T) {
	w := newCopyWorld(t, false)
	w.many(6)
	if _, err := w.peer(2).DeleteRecords(t.Context(), "", 0, w.full.batches[3].BaseOffset()); err != nil {
		t.Fatal(err)
	}
	if err := w.fill(t.Context()); err != nil || !w.c.StartsAboveZero(copyTP) {
		t.Fatalf("from the only peer: %v", err)
	}
	w.local.empty()
	whole := w.peer(3)
	if err := w.fill(t.Context()); err != nil || w.c.StartsAboveZero(copyTP) {
		t.Fatalf("starts above zero %t: %v", w.c.StartsAboveZero(copyTP), err)
	}
	w.same(whole)
}

// livingLog grows and is cleaned between reads. It returns one batch at a time.
type livingLog struct {
	w    *keyedWorld
	log  *partLog
	step func()
}

func (l livingLog) read(ctx context.Context, from int64, _ int32) (batches []byte, start, end int64, err error) {
	l.step()
	if from >= l.log.start && from < l.log.end {
		batches, _, err = l.log.Range(ctx, "", 0, from, l.log.end, 1)
	}
	return batches, l.log.start, l.log.end, err
}

// Logs that grow, are cleaned and lose their beginning while they are compared never differ. One
// value that outlived its tombstone is always found, also if the keys do not fit into memory.
func TestLastValuesOfLivingLogs(t *testing.T) {
	for seed := range uint64(120) {
		synctest.Test(t, func(t *testing.T) {
			w := &keyedWorld{copyWorld: newCopyWorld(t, true)}
			w.rng = rand.New(rand.NewPCG(seed, 7))
			more := func() {
				var keys []string
				for range 1 + w.rng.IntN(4) {
					keys = append(keys, fmt.Sprint([]string{"", "", "-"}[w.rng.IntN(3)], "k", w.rng.IntN(15)))
				}
				w.put(keys...)
			}
			for range 5 {
				more()
			}
			stale := w.full.end
			w.put("stale")
			w.put("-stale")
			for range 10 {
				more()
			}
			logs := []*partLog{w.full.copyOf(w.full.end), w.full.copyOf(w.full.end)}
			faulty := seed%2 == 1
			if faulty {
				logs[0].compact(t, w.rng, func(offset int64) bool { return offset != stale+1 })
				w.keys[stale] = "not overwritten, for this broker's cleaner"
			}
			if faulty && seed%3 == 0 {
				logs[1].compact(t, w.rng, func(offset int64) bool { return offset != stale && offset != stale+1 })
			}
			step := func() { w.live(logs, more, stale, faulty) }
			d, err := compareKeys(t, livingLog{w, logs[0], step}, livingLog{w, logs[1], step}, []int{3, maxIndexedRecords}[seed/2%2])
			if err != nil || faulty != (d != nil) || faulty && *d != (KeyDifference{stale, -1}) {
				t.Errorf("seed %d: %+v, %v", seed, d, err)
			}
		})
	}
}

// A read may pass a value, and then miss its tombstone because the cleaner has removed both.
func TestTombstoneThatGoesDuringTheComparison(t *testing.T) {
	for at := range 20 {
		w := &keyedWorld{copyWorld: newCopyWorld(t, true)}
		for _, key := range []string{"k", "-k", "other"} {
			w.put(key)
		}
		here, there := w.full.copyOf(3), w.full.copyOf(3)
		w.clean(there, 3, 3)
		reads := 0
		step := func() {
			reads++
			if reads == at {
				w.clean(here, 3, 3)
			}
		}
		if d, err := compareKeys(t, livingLog{w, here, step}, livingLog{w, there, step}, maxIndexedRecords); d != nil || err != nil {
			t.Errorf("cleaned before read %d: %+v, %v", at, d, err)
		}
	}
}

// live lets one thing happen to a log.
func (w *keyedWorld) live(logs []*partLog, more func(), stale int64, faulty bool) {
	side := w.rng.IntN(2)
	p := logs[side]
	switch n := w.rng.IntN(20); {
	case n == 0 && len(w.keys) < 150:
		more()
	case n == 1:
		p.start = max(p.start, w.rng.Int64N(stale+1))
	case n < 4:
		upTo := w.rng.Int64N(p.end + 1)
		key := w.keys[stale]
		if side == 1 || !faulty {
			w.keys[stale] = "stale"
		}
		horizon := w.rng.Int64N(upTo + 1)
		if side == 1 && faulty { // the comparison is shorter than delete.retention.ms
			horizon = min(horizon, stale)
		}
		w.clean(p, upTo, horizon)
		w.keys[stale] = key
	case n < 12:
		for _, b := range w.full.batches {
			if b.BaseOffset() == p.end {
				p.batches, p.end = append(p.batches, b), p.end+int64(b.Count())
				break
			}
		}
	}
}

// The rate is for copies. lockstep verify would read two logs at it.
func TestComparingKeysTakesNothingOfTheCopyRate(t *testing.T) {
	w := newTxnWorld(t, true, 1)
	w.plain("ab")
	w.peer(2)
	w.local.become(w.full, w.full.end)
	w.c.limiter = &rateLimiter{rate: 1 << 20}
	d, err := w.c.CompareKeys(t.Context(), w.p, 2)
	if untouched := w.c.limiter.bucket == (throttle.Bucket{}) && w.c.limiter.owed.Load() == 0; d != nil || err != nil || !untouched {
		t.Errorf("%+v, %v; the limit is untouched: %t", d, err, untouched)
	}
}

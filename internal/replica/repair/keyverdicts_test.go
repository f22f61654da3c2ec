package repair

import (
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
)

// naiveComparison compares two logs that stand still, with all keys in memory. has says which offsets each log has.
func naiveComparison(w *keyedWorld, has [2][]bool, start int64) (found keyDifferences, onlyHere []int64) {
	found.end = int64(min(len(has[local]), len(has[remote])))
	keys, lastGap := make(map[string]lastRecords), int64(-1)
	for offset := start; offset < found.end; offset++ {
		last, known := keys[w.keys[offset]]
		if !known {
			last = noRecords
		}
		for side := range has {
			if has[side][offset] {
				last.offset[side], last.tombstone[side] = offset, w.tombstones[offset]
			}
		}
		keys[w.keys[offset]] = last
		if !has[local][offset] && !has[remote][offset] {
			lastGap = offset
		}
	}

	for _, log := range has {
		for offset := found.end; offset < int64(len(log)); offset++ {
			if log[offset] {
				delete(keys, w.keys[offset])
			} else {
				lastGap = offset
			}
		}
	}

	for _, last := range keys {
		if !last.differ() {
			continue
		}
		if slot := found.slotFor(last, lastGap); *slot == nil || last.difference().Offset() < (*slot).Offset() {
			*slot = last.difference()
		}
		if last.newer() == local {
			onlyHere = append(onlyHere, last.offset[local])
		}
	}
	slices.Sort(onlyHere)
	return found, onlyHere
}

// randomReplica returns a log that is cleaned up to some offset, and may have holes.
func randomReplica(w *keyedWorld, end int64) (log *partLog, has []bool) {
	log = w.full.copyOf(end)
	upTo := w.rng.Int64N(log.end + 1)
	w.clean(log, upTo, w.rng.Int64N(upTo+1))

	holes := []float64{0, 0, 0.02, 0.3}[w.rng.IntN(4)]
	has = make([]bool, log.end)
	log.compact(w.t, w.rng, func(offset int64) bool {
		has[offset] = w.rng.Float64() >= holes
		return has[offset]
	})
	return log, has
}

func randomKeyedWorld(t *testing.T, seed uint64) *keyedWorld {
	w := &keyedWorld{copyWorld: newCopyWorld(t, true)}
	w.rng = rand.New(rand.NewPCG(seed, 9))

	keys := 2 + w.rng.IntN(60)
	for range 40 {
		var batch []string
		for range 1 + w.rng.IntN(5) {
			batch = append(batch, fmt.Sprint([]string{"", "", "", "-"}[w.rng.IntN(4)], "k", w.rng.IntN(keys)))
		}
		w.put(batch...)
	}
	return w
}

// catchingUp is a log that stands still until it is waited for, and then has no more records.
type catchingUp struct {
	livingLog
	end int64
}

func (c catchingUp) read(ctx context.Context, from int64, maxBytes int32) (batches []byte, start, end int64, err error) {
	batches, start, end, err = c.livingLog.read(ctx, from, maxBytes)
	if from >= end && from != beyondEveryLog {
		return nil, c.end, c.end, err
	}
	return batches, start, end, err
}

func TestVerdictsAreThoseOfANaiveComparison(t *testing.T) {
	agreed, kinds := 0, make(map[int]bool)
	for seed := range uint64(300) {
		synctest.Test(t, func(t *testing.T) {
			w := randomKeyedWorld(t, seed)
			var logs [2]keyLog
			var has [2][]bool
			var start int64
			for side := range logs {
				var log *partLog
				log, has[side] = randomReplica(w, w.full.end-w.rng.Int64N(2)*w.rng.Int64N(20))
				log.start = w.rng.Int64N(2) * w.rng.Int64N(10)
				start, logs[side] = max(start, log.start), catchingUp{livingLog{w, log, func() {}}, w.full.end}
			}
			want, wantOnlyHere := naiveComparison(w, has, start)

			for _, limit := range []int{1, 7, 40, maxIndexedRecords} {
				checkVerdict(t, fmt.Sprintf("seed %d, limit %d", seed, limit), logs, limit, want, wantOnlyHere)
			}

			for kind, d := range slices.Concat(want.wrong[:], want.more[:]) {
				kinds[kind] = kinds[kind] || d != nil
			}
			if want.first() == nil {
				agreed++
			}
		})
	}

	if agreed < 30 || !kinds[0] || !kinds[1] || !kinds[2] || !kinds[3] {
		t.Errorf("the seeds cover too little: %d pairs agree, and the kinds of difference are %v", agreed, kinds)
	}
}

func checkVerdict(t *testing.T, name string, logs [2]keyLog, limit int, want keyDifferences, wantOnlyHere []int64) {
	got, err := newKeyComparison(logs[local], logs[remote], newTestIndex(t, limit)).differences(t.Context())
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%s: wrong %v, more %v, end %d, %v; want %v, %v, %d", name, got.wrong, got.more, got.end, err, want.wrong, want.more, want.end)
	}

	var onlyHere, wanted Offsets
	_, err = newKeyComparison(logs[local], logs[remote], newTestIndex(t, limit)).addOnlyHere(t.Context(), &onlyHere)
	for _, offset := range wantOnlyHere {
		wanted.Add(offset, offset+1)
	}
	onlyHere.sort()
	wanted.sort()
	if err != nil || !slices.Equal(onlyHere.ranges, wanted.ranges) {
		t.Errorf("%s: only here are %v, %v; want %v", name, onlyHere.ranges, err, wanted.ranges)
	}
}

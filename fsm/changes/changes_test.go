package changes

import (
	"slices"
	"testing"
)

func wantSince(t *testing.T, j *Journal[int], seen *Cursor, wantComplete bool, want ...int) {
	t.Helper()
	if keys, complete := j.Since(seen); complete != wantComplete || !slices.Equal(keys, want) {
		t.Fatalf("keys %v, complete %t; want %v, %t", keys, complete, want, wantComplete)
	}
}

func TestEachReaderGetsEachKeyOnce(t *testing.T) {
	j := New[int]()
	var early, late Cursor
	wantSince(t, j, &early, false)
	j.Note(1)
	j.Note(2)
	wantSince(t, j, &late, false)
	j.Note(3)
	j.Note(1)
	if j.IsCurrent(late) {
		t.Error("a cursor is current after a change")
	}

	wantSince(t, j, &early, true, 2, 3, 1)
	wantSince(t, j, &late, true, 3, 1)
	wantSince(t, j, &late, true)
	if !j.IsCurrent(late) {
		t.Error("a cursor is not current after a read")
	}
}

func TestCursorOfAnotherJournalIsIncomplete(t *testing.T) {
	j := New[int]()
	var seen Cursor
	wantSince(t, New[int](), &seen, false)
	wantSince(t, j, &seen, false)
	j.Reset()
	wantSince(t, j, &seen, false)
	wantSince(t, nil, &seen, false)
	wantSince(t, nil, &seen, false)
	wantSince(t, j, &seen, false)
}

func TestOnlyDistinctKeysCountTowardsTheLimit(t *testing.T) {
	j := New[int]()
	var seen Cursor
	j.Since(&seen)
	for n := range 3 * Limit {
		j.Note(n % Limit)
	}
	tooOld := seen
	if keys, complete := j.Since(&seen); !complete || len(keys) != Limit {
		t.Fatalf("%d keys, complete %t", len(keys), complete)
	}

	j.Note(Limit)
	wantSince(t, j, &tooOld, false)
	wantSince(t, j, &seen, true, Limit)
	if len(j.byKey) != Limit {
		t.Errorf("the journal has %d keys", len(j.byKey))
	}
}

func TestKnownKeysAndIdleReadsDoNotAllocate(t *testing.T) {
	j := New[int]()
	var seen Cursor
	if n := testing.AllocsPerRun(10, func() { j.Note(1) }); n > 0 {
		t.Errorf("a known key takes %v allocations", n)
	}
	if n := testing.AllocsPerRun(10, func() { j.Since(&seen) }); n > 0 {
		t.Errorf("a read without changes takes %v allocations", n)
	}
}

package retention

import (
	"slices"
	"testing"

	"lockstep/fsm/sharestate"
)

func TestRetentionWaitsForDeadLettersForAnHour(t *testing.T) {
	w := newWorld(t, true)
	for range 3 {
		w.write(w.nowMs(), 10)
	}
	w.Topics[1].Config = retention(10_000, -1)
	w.SharePartitions[testTP] = map[string]*sharestate.SharePartition{"g": {Start: 3, DeadLetters: []sharestate.Run{{First: 1, End: 2, Count: 1}}}}

	waits := func(start, minutes int64, room bool) bool {
		x := &expiry{partitionLog: limitedLogs(w.Group, nil)[0], readings: &w.readings, now: moment{wallMs: epochMs + minutes*60_000}}
		return x.waitsForDeadLetter(start, copies{room: room})
	}
	got := []bool{waits(1, 0, true), waits(2, 10, true), waits(2, 11, false), waits(3, 69, true), waits(3, 71, true)}
	if !slices.Equal(got, []bool{false, true, false, true, false}) {
		t.Errorf("it waits: %v", got)
	}
}

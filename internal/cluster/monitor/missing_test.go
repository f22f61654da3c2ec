package monitor

import (
	"testing"
	"time"
)

func TestDueIndex(t *testing.T) {
	var d dueIndex
	start := time.Now()
	if _, known := d.at(start); known {
		t.Error("the index is known before a leader was heard")
	}

	for _, step := range []struct {
		second       time.Duration
		applied, due uint64
	}{
		{0, 100, 100}, // of unknown age
		{2, 200, 100},
		{4, 300, 100},
		{6, 400, 200},
		{60, 900, 900}, // the node was cut off
	} {
		now := start.Add(step.second * time.Second)
		d.note(now, step.applied)
		if due, known := d.at(now); due != step.due || !known {
			t.Errorf("after %d s: index %d is due, want %d", step.second, due, step.due)
		}
	}
}

package monitor

import (
	"errors"
	"io"
	"testing"
	"time"

	"lockstep/internal/replica/apply"
	"lockstep/internal/sys/watch"
)

// lettersLog has an entry for each letter: a command, a barrier, or one that was trimmed.
type lettersLog struct {
	apply.Log
	entries string
	applied watch.Index
}

func (l *lettersLog) Applied() *watch.Index { return &l.applied }
func (*lettersLog) Gone(err error) bool     { return errors.Is(err, io.EOF) }

func (l *lettersLog) Entry(index uint64) ([]byte, error) {
	switch l.entries[index-1] {
	case 'c':
		return []byte{1}, nil
	case 't':
		return nil, io.EOF
	}
	return nil, nil
}

func TestRaftsOwnEntriesAreNotMissing(t *testing.T) {
	for _, tt := range []struct {
		entries    string
		appliedNow uint64
		want       bool
	}{{"cbb", 1, true}, {"ttb", 1, true}, {"cbc", 1, false}, {"ttb", 2, false}} {
		log := &lettersLog{entries: tt.entries}
		log.applied.Set(tt.appliedNow)
		if got := noCommandsAfter(log, 1, 3); got != tt.want {
			t.Errorf("%+v: %v", tt, got)
		}
	}
}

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

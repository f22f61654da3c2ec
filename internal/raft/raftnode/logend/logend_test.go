package logend

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

// dying is a log whose process ends when it has deleted entries.
type dying struct{ raft.LogStore }

var errDied = errors.New("the process ended")

func (d dying) DeleteRange(from, to uint64) error {
	return errors.Join(d.LogStore.DeleteRange(from, to), errDied)
}

// The note is never above the end of the log, and only falls with it.
func TestNoteFallsBeforeTheLog(t *testing.T) {
	for _, tc := range []struct{ from, to, want uint64 }{{3, 5, 9}, {7, 9, 6}, {7, 20, 6}, {3, 9, 0}, {12, 20, 9}} {
		dir, log := t.TempDir(), raft.NewInmemStore()
		l, err := Open(dir, dying{log})
		for i := uint64(3); i <= 9 && err == nil; i++ {
			err = l.StoreLog(&raft.Log{Index: i})
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(l.DeleteRange(tc.from, tc.to), l.Close()); !errors.Is(err, errDied) {
			t.Fatal(err)
		}
		if l, err = Open(dir, log); err != nil {
			t.Fatal(err)
		}
		if err := l.Close(); err != nil || l.End() != tc.want {
			t.Errorf("without entries %d to %d the note says %d, want %d: %v", tc.from, tc.to, l.End(), tc.want, err)
		}
	}
}

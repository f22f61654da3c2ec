package topics

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyWaitingTopicsAdvanceWithTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const hung, next, last, absent = 0, changesAtOnce, changesAtOnce + 1, changesAtOnce + 2
		turns, began := newChangeTurns(), time.Now()
		ends := make([]func(), absent)
		for id := range uint64(absent) {
			go func() { ends[id], _ = turns.take(t.Context(), id) }()
			synctest.Wait()
		}

		<-time.After(time.Hour)
		ends[1]()
		synctest.Wait()
		for id, want := range map[uint64]time.Time{hung: began, next: time.Now(), last: time.Now(), absent: {}} {
			if got := turns.advanced(id); !got.Equal(want) {
				t.Errorf("topic %d advanced at %s, want %s", id, got, want)
			}
		}
	})
}

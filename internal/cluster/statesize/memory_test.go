package statesize

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/kafkawire"
)

func TestOnlyALargePartIsRefused(t *testing.T) {
	type refused struct{ producers, groups, catalog bool }
	for memory, want := range map[fsm.Memory]refused{
		{Producers: 49, Groups: 50}:     {},
		{Producers: 200, Groups: 10}:    {producers: true},
		{Producers: 10, Groups: 90}:     {groups: true},
		{Producers: 50, Topics: 50}:     {producers: true, groups: true},
		{Transactions: 25, Groups: 100}: {groups: true, catalog: true},
	} {
		m := &Meter{limits: Default, memory: usage{Memory: memory, limit: 100}}
		if got := (refused{m.memory.roomForProducers() <= 0, m.ConsumerGroupsFull(), m.CatalogFull()}); got != want {
			t.Errorf("%+v: %+v", memory, got)
		}
	}
}

func TestNoBatchOvertakesARefusedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r refusals
		admits := func(id int64, sequence int32, full bool) bool {
			return r.admits(fsm.TP{}, kafkawire.Sender{ID: id, Sequence: sequence}, full)
		}
		if admits(1, 7, true) || admits(1, 8, true) || admits(1, 8, false) || admits(2, 7, true) {
			t.Error("a batch is admitted without room, or before an earlier one")
		}
		if !admits(1, 7, false) || !admits(1, 8, false) {
			t.Error("the retries are refused")
		}

		for range 2 {
			<-time.After(refusalsKept)
			r.expire()
		}
		if !admits(2, 8, false) || r.any.Load() {
			t.Error("a batch that was given up holds up its producer")
		}
	})
}

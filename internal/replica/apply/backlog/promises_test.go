package backlog

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowBrokerIsPromisedFewerBatches(t *testing.T) {
	for perBatch, want := range map[time.Duration]int64{time.Millisecond: 8, 100 * time.Millisecond: 2, time.Second: 0} {
		synctest.Test(t, func(t *testing.T) {
			var p Promises
			add := func(offset int64) {
				p.Add(&Item{Base: offset, Count: 1}, time.Now())
			}
			add(0)
			time.Sleep(perBatch) //nolint:forbidigo // this advances the clock of synctest
			p.Stored(1)

			for offset := range int64(20) {
				add(1 + offset)
			}
			if got := max(p.Reach(1)-1, 0); got != want {
				t.Errorf("with %s for a batch, %d are promised", perBatch, got)
			}
		})
	}
}

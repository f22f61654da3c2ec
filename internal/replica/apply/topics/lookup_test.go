package topics

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
)

// countedLookups takes a millisecond for each. The name's lock guards its count.
type countedLookups struct {
	Broker
	count int
}

func (b *countedLookups) Topic(ctx context.Context, name string) (broker.TopicInfo, error) {
	b.count++
	<-time.After(time.Millisecond)
	return b.Broker.Topic(ctx, name)
}

func TestPartitionsThatConnectTogetherShareALookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, _, _ := newKeeper(t)
		b := &countedLookups{Broker: k.broker}
		k.broker = b
		k.NoteOpened(&fsm.Open{Topic: 1, Name: "t", Total: 500})
		connect := func(partitions int32) (lookups int) {
			b.count = 0
			var all sync.WaitGroup
			for n := range partitions {
				all.Go(func() {
					if _, err := k.Ensure(t.Context(), fsm.TP{Topic: 1, Partition: n}); err != nil {
						t.Error(err)
					}
				})
			}
			all.Wait()
			return b.count
		}

		if got := connect(500); got != 2 {
			t.Errorf("%d lookups, want one before the topic's creation and one after it", got)
		}
		if got := connect(1); got != 1 {
			t.Errorf("a later partition makes %d lookups, want its own", got)
		}
	})
}

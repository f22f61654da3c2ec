package repair

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"
)

func TestLongCopiesLeaveSlotsForShortOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewFetcher(t.Context(), CopyConfig{}, hclog.NewNullLogger())
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		for range 2 * cap(c.slots) {
			long := &copyRun{fetcher: c, p: &memPartition{}, shown: PartitionCopy{To: 1 << 30}}
			go func() { _, _ = long.takeSlot(ctx) }()
		}
		synctest.Wait()
		if len(c.slots) == cap(c.slots) {
			t.Fatal("long copies have all slots")
		}

		short := &copyRun{fetcher: c, p: &memPartition{}, shown: PartitionCopy{To: 1000}}
		s, err := short.takeSlot(ctx)
		if err != nil || s.check() != nil {
			t.Fatalf("a short copy may not run: %v", err)
		}

		short.showSample(sample{offsets: 1, cost: 1 << 20})
		if err := s.check(); !errors.Is(err, errLong) {
			t.Errorf("it keeps its slot though its records are large: %v", err)
		}
	})
}

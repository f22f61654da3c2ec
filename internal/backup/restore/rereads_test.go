package restore

import (
	"context"
	"sync/atomic"
	"testing"

	"lockstep/fsm/partlog"
	"lockstep/internal/backup/format"
	"lockstep/internal/backup/store"
)

func TestPlanCountsEachReadOfAWideTopic(t *testing.T) {
	s := newTestNode(t, backedUp{"delete", 2*maxOpenLogs + 1, 0, 2, []int64{0}})
	if err := s.plan.measure(t.Context(), s.cfg.Archive, s.sources, Target{}); err != nil {
		t.Fatal(err)
	}

	topic := s.plan.Topics[0]
	if topic.RereadBytes != 2*topic.Bytes || topic.seconds(true) <= topic.writeTime(true, 0).Seconds() {
		t.Errorf("%d bytes are read three times, but the plan counts %d more, or no time for them", topic.Bytes, topic.RereadBytes)
	}
}

type countedStore struct {
	store.Store
	gets atomic.Int64
}

func (s *countedStore) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	s.gets.Add(1)
	return s.Store.Get(ctx, name, offset, length)
}

func TestBatchesAreNotReadForOtherPartitions(t *testing.T) {
	s := newTestNode(t, backedUp{"delete", 2, 0, 2, []int64{0}})
	counted := &countedStore{Store: s.cfg.Archive.Store}
	s.cfg.Archive.Store = counted

	getsFrom := func(offset int64) int64 {
		logs := map[format.TP]*Log{{Topic: 1}: {End: offset, Append: func(partlog.Item) error { return nil }}}
		if err := s.replay(t.Context(), logs); err != nil {
			t.Fatal(err)
		}
		return counted.gets.Swap(0)
	}
	if whole, empty := getsFrom(2), getsFrom(0); whole >= empty {
		t.Errorf("%d reads for a partition that lacks nothing, and %d for an empty one", whole, empty)
	}
}

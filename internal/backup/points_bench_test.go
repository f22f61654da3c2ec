package backup

import (
	"context"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/backup/restore"
	"lockstep/internal/sys/watch"
)

// distantStore is a store that takes some time for each request.
type distantStore struct{ *memoryStore }

func (d distantStore) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	watch.Pause(ctx, 20*time.Millisecond)
	return d.memoryStore.Get(ctx, name, offset, length)
}

// BenchmarkTopicOutOfAWeek finds and reads a topic of which each of a week's points has records.
func BenchmarkTopicOutOfAWeek(b *testing.B) {
	const points = 60_000
	m, a := newMemoryStore()
	w, ctx, tp := newWorld(b, 1), b.Context(), fsm.TP{Topic: 1}
	u := newUploader(a, w)
	for range points {
		w.logs[tp].items = nil
		w.write(tp, nil)
		w.catchUp(u)
	}
	a.Store = distantStore{m}
	for b.Loop() {
		c := must(a.Choose(ctx, archive.Selector{Topic: "plain"}))
		chain, topic := c.Chain, c.TopicID
		if len(chain) != points {
			b.Fatal(len(chain))
		}
		batches := 0
		logs := map[format.TP]*restore.Log{{Topic: topic}: {Append: func(partlog.Item) error { batches++; return nil }}}
		if err := restore.Replay(ctx, a, []archive.Source{archive.SourceOf(chain, c.State)}, c.State, logs, func(int64) {}); err != nil || batches != points {
			b.Fatal(batches, err)
		}
	}
}

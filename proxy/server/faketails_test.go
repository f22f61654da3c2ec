package server

import (
	"context"
	"sync"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

// fakeTails has no tails until a test sets one.
type fakeTails struct {
	tailsMu sync.Mutex
	tails   map[proxy.TopicPartition][]kafkawire.Batch // each begins at offset 0
	readers map[chan<- struct{}]bool
	behind  bool // the broker is missing acknowledged records
}

// setTail replaces a partition's tail. nil removes it.
func (f *fakeTails) setTail(p proxy.TopicPartition, batches []kafkawire.Batch) {
	f.tailsMu.Lock()
	defer f.tailsMu.Unlock()
	if f.tails == nil {
		f.tails, f.readers = make(map[proxy.TopicPartition][]kafkawire.Batch), make(map[chan<- struct{}]bool)
	}
	f.tails[p] = batches
	for r := range f.readers {
		watch.Signal(r)
	}
}

func (f *fakeTails) watchers() int {
	f.tailsMu.Lock()
	defer f.tailsMu.Unlock()
	return len(f.readers)
}

func (f *fakeTails) AwaitBroker(_ context.Context, partitions []proxy.TopicPartition, _ time.Duration) (failed []int) {
	f.tailsMu.Lock()
	defer f.tailsMu.Unlock()
	for i := range partitions {
		if f.behind {
			failed = append(failed, i)
		}
	}
	return failed
}

func (f *fakeTails) MayReadTails(bool) bool {
	f.tailsMu.Lock()
	defer f.tailsMu.Unlock()
	return f.tails != nil
}

func (f *fakeTails) WatchTails(_ []proxy.TopicPartition, wake chan<- struct{}) (stop func(), ok bool) {
	f.tailsMu.Lock()
	defer f.tailsMu.Unlock()
	f.readers[wake] = true
	return func() {
		f.tailsMu.Lock()
		defer f.tailsMu.Unlock()
		delete(f.readers, wake)
	}, true
}

func (f *fakeTails) ReadTail(into []kafkawire.Batch, p proxy.TopicPartition, offset int64) (_ []kafkawire.Batch, end int64, ok bool) {
	f.tailsMu.Lock()
	defer f.tailsMu.Unlock()
	for _, b := range f.tails[p] {
		if end = b.BaseOffset() + int64(b.Count()); end > offset {
			into = append(into, b)
		}
	}
	return into, end, f.tails[p] != nil && offset <= end
}

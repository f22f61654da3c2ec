package broker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"lockstep/internal/sys/watch"
)

// awaitWritable returns when the broker lists at least total partitions and can append to each.
//
// Metadata alone does not prove that: Kafka publishes it before its replica manager has
// opened the logs, and fails Produce with NOT_LEADER_OR_FOLLOWER in between.
// ListOffsets fails in the same way.
func (a *Admin) awaitWritable(ctx context.Context, name string, total int32) (TopicInfo, error) {
	w := &topicWait{name: name, total: total}
	if err := a.topicWaits.await(ctx, w); err != nil {
		return TopicInfo{}, err
	}
	return w.info, nil
}

// awaitGone returns when the broker no longer lists the topic.
func (a *Admin) awaitGone(ctx context.Context, name string) error {
	return a.topicWaits.await(ctx, &topicWait{name: name, untilGone: true})
}

// topicWaits polls the broker for all topics that are being created or deleted, from one goroutine. If hundreds of callers woke up
// for each poll, Raft's heartbeats would queue behind them, just while the broker leaves the node little CPU time.
type topicWaits struct {
	caller *caller

	mu      sync.Mutex
	waiting map[*topicWait]struct{}
	wake    chan struct{} // of the polling goroutine
	stop    func()        // ends it and its request, once nobody waits
}

// topicWait belongs to the polling goroutine until it has a result.
type topicWait struct {
	name      string
	total     int32
	untilGone bool

	began, due time.Time
	isListed   bool // info is from Metadata that had all partitions with a leader
	info       TopicInfo
	result     chan error // capacity 1
}

func (t *topicWaits) await(ctx context.Context, w *topicWait) error {
	w.began = time.Now()
	w.due = w.began
	w.result = make(chan error, 1)
	t.add(w)
	select {
	case err := <-w.result:
		return err
	case <-ctx.Done():
		t.remove(w)
		return waitEnded(ctx)
	}
}

func (t *topicWaits) add(w *topicWait) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.waiting) == 0 {
		ctx, stop := context.WithCancel(context.Background())
		t.waiting = make(map[*topicWait]struct{})
		t.wake = make(chan struct{}, 1)
		t.stop = stop
		go t.poll(ctx, t.wake)
	}
	t.waiting[w] = struct{}{}
	watch.Signal(t.wake)
}

func (t *topicWaits) remove(w *topicWait) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.waiting, w)
	if len(t.waiting) == 0 {
		t.stop()
	}
}

func (t *topicWaits) finish(w *topicWait, err error) {
	t.remove(w)
	w.result <- err
}

func (t *topicWaits) poll(ctx context.Context, wake <-chan struct{}) {
	for ctx.Err() == nil {
		due, next := t.takeDue(ctx)
		if len(due) > 0 {
			t.ask(ctx, due)
			continue
		}
		select {
		case <-wake:
		case <-time.After(time.Until(next)):
		case <-ctx.Done():
		}
	}
}

// takeDue returns as many waits as fit one request, those first that have been due for longest. If none is due, next says when one
// will be.
func (t *topicWaits) takeDue(ctx context.Context) (due []*topicWait, next time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if ctx.Err() != nil { // any waits belong to a later goroutine
		return nil, time.Time{}
	}

	all := slices.SortedFunc(maps.Keys(t.waiting), func(a, b *topicWait) int { return a.due.Compare(b.due) })
	now := time.Now()
	partitions := 0
	for _, w := range all[:min(len(all), topicsPerRequest)] {
		if w.due.After(now) || partitions >= partitionsPerRequest {
			break
		}
		due = append(due, w)
		partitions += int(max(w.total, w.info.Partitions))
	}
	return due, all[0].due
}

func (t *topicWaits) ask(ctx context.Context, due []*topicWait) {
	to := queued{t.caller, sending{reuse: reuseAndRepeat, asked: due[len(due)-1].due}}
	listed := t.askMetadata(ctx, to, due)
	if len(listed) > 0 {
		t.askLogEnds(ctx, to, listed)
	}
	for _, w := range due {
		w.due = nextPoll(w.began)
	}
}

// askMetadata returns the waits that go on to ListOffsets.
func (t *topicWaits) askMetadata(ctx context.Context, to queued, due []*topicWait) (listed []*topicWait) {
	var unlisted []*topicWait
	var names []string
	for _, w := range due {
		if w.isListed {
			listed = append(listed, w)
			continue
		}
		unlisted = append(unlisted, w)
		names = append(names, w.name)
	}
	if len(unlisted) == 0 {
		return listed
	}

	described, requestErr := requestTopics(ctx, to, names)
	for _, w := range unlisted {
		info, err := described.info(w.name, requestErr)
		switch {
		case w.untilGone && errors.Is(err, ErrNoTopic):
			t.finish(w, nil)
		case endsWait(err):
			t.finish(w, err)
		case !w.untilGone && info.Ready && info.Partitions >= w.total:
			w.info = info
			w.isListed = true
			listed = append(listed, w)
		}
	}
	return listed
}

func (t *topicWaits) askLogEnds(ctx context.Context, to queued, listed []*topicWait) {
	asked := make([]topicPartitions, len(listed))
	for i, w := range listed {
		asked[i] = topicPartitions{w.name, allPartitions(w.info.Partitions)}
	}

	ends, requestErr := requestOffsets(ctx, to, partitionsByTopic(asked), logEnds)
	for _, w := range listed {
		err := requestErr
		if err == nil {
			err = w.noteLogEnds(ends)
		}
		switch {
		case err == nil:
			t.finish(w, nil)
		case endsWait(err):
			t.finish(w, fmt.Errorf("list the offsets of %s: %w", w.name, err))
		case errors.Is(err, ErrNoTopic): // another topic may get the name
			w.isListed = false
		}
	}
}

func (w *topicWait) noteLogEnds(ends listedOffsets) error {
	for partition := range w.info.Partitions {
		end, err := ends.offset(w.name, partition)
		if err != nil {
			return err
		}
		w.info.hasOffsets = w.info.hasOffsets || end > 0
	}
	return nil
}

func allPartitions(n int32) []int32 {
	all := make([]int32, n)
	for i := range all {
		all[i] = int32(i)
	}
	return all
}

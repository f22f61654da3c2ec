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
	wake   chan struct{}

	mu      sync.Mutex
	waiting map[*topicWait]struct{} // nil while no goroutine polls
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
		watch.Signal(t.wake)
		return waitEnded(ctx)
	}
}

func (t *topicWaits) add(w *topicWait) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.waiting == nil {
		t.waiting = make(map[*topicWait]struct{})
		go t.poll()
	}
	t.waiting[w] = struct{}{}
	watch.Signal(t.wake)
}

func (t *topicWaits) remove(w *topicWait) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.waiting, w)
}

func (t *topicWaits) finish(w *topicWait, err error) {
	t.remove(w)
	w.result <- err
}

// poll ends when nobody waits.
func (t *topicWaits) poll() {
	for {
		due, next := t.takeDue()
		switch {
		case len(due) > 0:
			t.ask(due)
		case next.IsZero():
			return
		default:
			select {
			case <-t.wake:
			case <-time.After(time.Until(next)):
			}
		}
	}
}

// takeDue returns as many waits as fit one request, those first that have been due for longest. If none is due, next says when one
// will be. It is zero if nobody waits, and the caller must then stop polling.
func (t *topicWaits) takeDue() (due []*topicWait, next time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.waiting) == 0 {
		t.waiting = nil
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
		partitions += int(w.total)
	}
	return due, all[0].due
}

func (t *topicWaits) ask(due []*topicWait) {
	listed := t.askMetadata(due)
	if len(listed) > 0 {
		t.askLogEnds(listed)
	}
	for _, w := range due {
		w.due = nextPoll(w.began)
	}
}

// askMetadata returns the waits that go on to ListOffsets.
func (t *topicWaits) askMetadata(due []*topicWait) (listed []*topicWait) {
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

	described, requestErr := requestTopics(t.caller.ctx, t.caller, names)
	for _, w := range unlisted {
		info, err := described.info(w.name, requestErr)
		switch {
		case w.untilGone && errors.Is(err, ErrNoTopic):
			t.finish(w, nil)
		case endsWait(err):
			t.finish(w, err)
		case !w.untilGone && info.Ready && info.Partitions >= w.total:
			w.info, w.isListed = info, true
			listed = append(listed, w)
		}
	}
	return listed
}

func (t *topicWaits) askLogEnds(listed []*topicWait) {
	asked := make([]topicPartitions, len(listed))
	for i, w := range listed {
		asked[i] = topicPartitions{w.name, allPartitions(w.info.Partitions)}
	}

	ends, requestErr := requestOffsets(t.caller.ctx, t.caller, partitionsByTopic(asked), logEnds)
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

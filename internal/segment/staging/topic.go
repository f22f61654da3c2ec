package staging

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"lockstep/internal/broker"
	"lockstep/internal/segment"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
)

// errLongName does not show in Status, which would send all other topics by Produce too.
var errLongName = fmt.Errorf("%w: the broker has several log directories, and cannot be told which one to use for so long a name", ErrUnusable)

// Topic is the staged files of one topic. It is safe for concurrent use.
//
// Each of its log directories has its tag: a file that is named by its id, and holds its name. The tag is made first and
// removed last, so it shows a wiped directory, and files whose note was lost. Each of its folders has an empty tag.
type Topic struct {
	area *Area
	key  Key
	id   string

	note   watch.Value[note] // set while the name is locked
	limits watch.Value[segment.Limits]
	ended  atomic.Pointer[error] // why the files are of no more use
	// untidy says that there may be files or folders which only a listing finds. The name's lock guards it.
	untidy bool

	mu   sync.Mutex // guards logs
	logs map[int32]*Log
}

func (a *Area) add(n note, untidy bool) *Topic {
	t := &Topic{area: a, key: n.Key, id: n.ID, untidy: untidy, logs: make(map[int32]*Log)}
	t.note.Set(n)

	a.mu.Lock()
	defer a.mu.Unlock()
	a.topics[n.Key] = t
	return t
}

// Stage begins or continues the files that will replace an empty topic, and unseals them. config has the topic's configs; the
// others are the broker's defaults. After ErrUnusable the copy must go by Produce. After other errors, try again.
func (a *Area) Stage(ctx context.Context, key Key, empty broker.TopicInfo, config map[string]string) (*Topic, error) {
	status, t := a.Status(), a.topic(key)
	underWay := t != nil && t.err() == nil && a.verdict.Get().passed
	if status.Reason != "" && !underWay {
		return nil, refusal("%s", status.Reason)
	}

	unlock, err := a.lock(ctx, key.Name)
	if err != nil {
		return nil, err
	}
	defer unlock()

	t, err = a.stage(ctx, key, empty, config)
	a.report(err, pauseAfterTopic)
	return t, err
}

// stage puts the files into the log directories of the topic like. The name is locked.
func (a *Area) stage(ctx context.Context, key Key, like broker.TopicInfo, config map[string]string) (*Topic, error) {
	if _, err := a.checkRelease(ctx); err != nil {
		return nil, err
	}
	limits, err := a.limits(ctx, config)
	if err != nil {
		return nil, err
	}
	found, err := a.locate(ctx, like)
	if err != nil {
		return nil, err
	}
	if found.Several && !segment.CanChooseLogDir(key.Name, like.Partitions-1) {
		a.cfg.Logger.Warn("a topic is copied by Produce, not as segment files", "topic", key.Name, "error", errLongName)
		return nil, errLongName
	}

	t := a.topic(key)
	if t != nil {
		if err := t.withdraw(ctx); err != nil {
			return nil, err
		}
	}
	if t != nil && !t.continuesIn(found) {
		if err := t.discard(ctx); err != nil {
			return nil, err
		}
		t = nil
	}
	if t == nil {
		t = a.add(note{Key: key, ID: fmt.Sprintf("%s%016x", prefix, rand.Uint64())}, false)
	}

	t.limits.Set(limits)
	if err := t.extend(found, like.UUID); err != nil {
		return nil, errors.Join(refusal("%s", explain(err)), t.discard(ctx))
	}
	return t, nil
}

func (t *Topic) continuesIn(found layout) bool {
	n := t.note.Get()
	return t.err() == nil && !n.isLoaded() && found.covers(n.Layout) && !t.wiped()
}

func (t *Topic) wiped() bool {
	return slices.ContainsFunc(t.note.Get().Layout.Dirs, func(d logDir) bool { return missing(t.tag(d.Path)) })
}

func (t *Topic) tag(dir string) string { return filepath.Join(dir, t.id) }

// extend unseals the note, and adds the partitions and directories that it lacks. Writing a tag tests the permissions.
func (t *Topic) extend(found layout, empty [16]byte) error {
	old := t.note.Get()
	if !old.Sealed && old.Empty == empty && len(old.Layout.Partitions) >= len(found.Partitions) {
		return nil
	}

	l := layout{Dirs: slices.Clone(old.Layout.Dirs), Partitions: slices.Clone(old.Layout.Partitions), Several: found.Several}
	for p := len(l.Partitions); p < len(found.Partitions); p++ {
		dir := found.dirOf(int32(p))
		if !slices.Contains(l.Dirs, dir) {
			l.Dirs = append(l.Dirs, dir)
		}
		l.Partitions = append(l.Partitions, slices.Index(l.Dirs, dir))
	}
	if err := t.save(note{Key: t.key, ID: t.id, Layout: l, Empty: empty}); err != nil {
		return err
	}
	t.hit(failpoint.SegmentsNoted)

	for _, dir := range l.Dirs[len(old.Layout.Dirs):] {
		if err := dir.Access.writeFile(t.tag(dir.Path), []byte(t.key.Name)); err != nil {
			return err
		}
	}
	return nil
}

// hit passes a failpoint, but not in the examination: a test waits for its own topic.
func (t *Topic) hit(point failpoint.Point) {
	if failpoint.Enabled && !t.ownedByArea() {
		failpoint.Hit(point)
	}
}

// Partition returns the log of a partition, for one user at a time. For a partition that was added, call Stage again first.
func (t *Topic) Partition(n int32) (*Log, error) {
	if n < 0 || int(n) >= len(t.note.Get().Layout.Partitions) {
		return nil, fmt.Errorf("partition %d of topic %s is not staged", n, t.key.Name)
	}

	l := t.log(n)
	if err := l.do(l.recover); err != nil {
		return nil, err
	}
	return l, nil
}

func (t *Topic) log(partition int32) *Log {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.logs[partition] == nil {
		t.logs[partition] = &Log{topic: t, partition: partition, dir: t.note.Get().Layout.dirOf(partition)}
	}
	return t.logs[partition]
}

func (t *Topic) allLogs() []*Log {
	logs := make([]*Log, len(t.note.Get().Layout.Partitions))
	for p := range logs {
		logs[p] = t.log(int32(p))
	}
	return logs
}

func (t *Topic) err() error {
	if err := t.ended.Load(); err != nil {
		return *err
	}
	return nil
}

// end makes every later use of the files fail, and reports whether it was the first to do so.
func (t *Topic) end(why error) bool { return t.ended.CompareAndSwap(nil, &why) }

// fail gives the files up after an error, and frees their space at once: the broker needs it if the disk is full. It returns
// ErrLost or an ErrUnusable. No Log is locked.
func (t *Topic) fail(cause error) error {
	switch {
	case errors.Is(cause, ErrLost) || t.wiped():
		cause = ErrLost
	case !errors.Is(cause, ErrUnusable):
		cause = failure("%s", explain(cause))
	}

	if t.end(cause) {
		t.area.report(cause, pauseAfterTopic)
		_ = t.removeLogs() // discard tries again
	}
	return t.err()
}

// Seal makes the files durable, and notes that the next CreateTopic loads them. The broker still has the empty topic, and all
// Logs are closed. Seal waits for the examination.
func (t *Topic) Seal(ctx context.Context) error {
	if err := t.area.awaitExamination(ctx); err != nil {
		return err
	}
	unlock, err := t.area.lock(ctx, t.key.Name)
	if err != nil {
		return err
	}
	defer unlock()

	if err := t.err(); err != nil || t.note.Get().Sealed {
		return err
	}
	empty, err := t.area.cfg.Broker.Topic(ctx, t.key.Name)
	if err != nil {
		return err
	}

	found, err := t.area.locate(ctx, empty)
	switch {
	case errors.Is(err, ErrUnusable):
		return t.fail(err)
	case err != nil:
		return err
	case !t.continuesIn(found):
		return t.fail(ErrLost)
	}
	return t.seal(empty.UUID, found.Several)
}

func (t *Topic) seal(empty [16]byte, several bool) error {
	n := t.note.Get()
	n.Sealed, n.Empty, n.Layout.Several = true, empty, several

	var paths []string
	for _, l := range t.allLogs() {
		err := l.do(func() error {
			err := errors.Join(l.recover(), l.close())
			n.Logs = append(n.Logs, l.bounds())
			for _, s := range l.segments {
				paths = append(paths, l.path(s))
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	for _, dir := range n.Layout.Dirs {
		paths = append(paths, t.tag(dir.Path), dir.Path)
	}

	if err := inParallel(t.area, paths, syncPath); err != nil {
		return t.fail(err)
	}
	t.hit(failpoint.SegmentsSynced)

	if err := t.save(n); err != nil {
		return t.fail(err)
	}
	t.hit(failpoint.SegmentsSealed)
	return nil
}

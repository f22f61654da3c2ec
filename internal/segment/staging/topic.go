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

// errLongName does not pause the use of segment files, because it concerns one topic and all others can still use them.
var errLongName = fmt.Errorf("%w: the broker has several log directories, and cannot be told which one to use for so long a name", ErrUnusable)

// Topic manages the staged files of one topic. It is safe for concurrent use.
//
// Each of its log directories has a tag file, which is named after id and holds the topic's name. The tag is created first and
// removed last, so it reveals a wiped directory, and files whose manifest was lost. Each partition folder has an empty tag file.
type Topic struct {
	area *Area
	key  Key
	id   string

	manifest watch.Value[manifest] // set while the name is locked
	limits   watch.Value[segment.Limits]
	failure  atomic.Pointer[error] // why the files can no longer be used
	// needsListing means that there may be files or folders which only a directory listing finds. The name's lock guards it.
	needsListing bool

	mu   sync.Mutex // guards logs
	logs map[int32]*Log
}

func (a *Area) add(n manifest, needsListing bool) *Topic {
	t := &Topic{area: a, key: n.Key, id: n.ID, needsListing: needsListing, logs: make(map[int32]*Log)}
	t.manifest.Set(n)

	a.mu.Lock()
	defer a.mu.Unlock()
	a.topics[n.Key] = t
	return t
}

// Stage begins or resumes the files that will replace an empty topic, and unseals them. config overrides the broker's default
// topic configs. After ErrUnusable, the topic must be copied with Produce requests. After other errors, try again.
func (a *Area) Stage(ctx context.Context, key Key, empty broker.TopicInfo, config map[string]string) (*Topic, error) {
	status := a.Status()
	t := a.topic(key)
	inProgress := t != nil && t.err() == nil && a.usability.Get().selfTestPassed
	if status.Reason != "" && !inProgress {
		return nil, checkFailed("%s", status.Reason)
	}

	unlock, err := a.lock(ctx, key.Name)
	if err != nil {
		return nil, err
	}
	defer unlock()

	t, err = a.stage(ctx, key, empty, config)
	a.pauseIfUnusable(err, pauseAfterFailedTopic)
	return t, err
}

// stage implements Stage, in the log directories that hold the partitions of template. The caller must hold the name's lock.
func (a *Area) stage(ctx context.Context, key Key, template broker.TopicInfo, config map[string]string) (*Topic, error) {
	if _, err := a.checkRelease(ctx); err != nil {
		return nil, err
	}
	limits, err := a.limits(ctx, config)
	if err != nil {
		return nil, err
	}
	brokerLayout, err := a.locate(ctx, template)
	if err != nil {
		return nil, err
	}
	if brokerLayout.MultipleDirs && !segment.CanChooseLogDir(key.Name, template.Partitions-1) {
		a.cfg.Logger.Warn("a topic is copied by Produce, not as segment files", "topic", key.Name, "error", errLongName)
		return nil, errLongName
	}

	t := a.topic(key)
	if t != nil {
		if err := t.cleanFolders(ctx); err != nil {
			return nil, err
		}
	}
	if t != nil && !t.canResumeIn(brokerLayout) {
		if err := t.discard(ctx); err != nil {
			return nil, err
		}
		t = nil
	}
	if t == nil {
		t = a.add(manifest{Key: key, ID: fmt.Sprintf("%s%016x", prefix, rand.Uint64())}, false)
	}

	t.limits.Set(limits)
	if err := t.extend(brokerLayout, template.UUID); err != nil {
		return nil, errors.Join(checkFailed("%s", explainWriteError(err)), t.discard(ctx))
	}
	return t, nil
}

func (t *Topic) canResumeIn(brokerLayout layout) bool {
	n := t.manifest.Get()
	return t.err() == nil && !n.isLoaded() && brokerLayout.covers(n.Layout) && !t.isWiped()
}

func (t *Topic) isWiped() bool {
	return slices.ContainsFunc(t.manifest.Get().Layout.Dirs, func(d logDir) bool { return missing(t.tagPath(d.Path)) })
}

func (t *Topic) tagPath(dir string) string { return filepath.Join(dir, t.id) }

// extend unseals the manifest, and adds missing partitions and directories to it. Writing a tag also tests the permissions.
func (t *Topic) extend(brokerLayout layout, emptyTopicID [16]byte) error {
	old := t.manifest.Get()
	if !old.Sealed && old.EmptyTopicID == emptyTopicID && len(old.Layout.Partitions) >= len(brokerLayout.Partitions) {
		return nil
	}

	l := layout{Dirs: slices.Clone(old.Layout.Dirs), Partitions: slices.Clone(old.Layout.Partitions), MultipleDirs: brokerLayout.MultipleDirs}
	for p := len(l.Partitions); p < len(brokerLayout.Partitions); p++ {
		dir := brokerLayout.dirOf(int32(p))
		if !slices.Contains(l.Dirs, dir) {
			l.Dirs = append(l.Dirs, dir)
		}
		l.Partitions = append(l.Partitions, slices.Index(l.Dirs, dir))
	}
	if err := t.save(manifest{Key: t.key, ID: t.id, Layout: l, EmptyTopicID: emptyTopicID}); err != nil {
		return err
	}
	t.hit(failpoint.SegmentsNoted)

	for _, dir := range l.Dirs[len(old.Layout.Dirs):] {
		if err := dir.Access.writeFile(t.tagPath(dir.Path), []byte(t.key.Name)); err != nil {
			return err
		}
	}
	return nil
}

// hit triggers a failpoint, except for the Area's own topics, because a test waits for the topic that it has created.
func (t *Topic) hit(point failpoint.Point) {
	if failpoint.Enabled && !t.ownedByArea() {
		failpoint.Hit(point)
	}
}

// Partition returns a partition's log, for use by one goroutine at a time. After adding partitions, call Stage again first.
func (t *Topic) Partition(n int32) (*Log, error) {
	if n < 0 || int(n) >= len(t.manifest.Get().Layout.Partitions) {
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
		t.logs[partition] = &Log{topic: t, partition: partition, dir: t.manifest.Get().Layout.dirOf(partition)}
	}
	return t.logs[partition]
}

func (t *Topic) allLogs() []*Log {
	logs := make([]*Log, len(t.manifest.Get().Layout.Partitions))
	for p := range logs {
		logs[p] = t.log(int32(p))
	}
	return logs
}

func (t *Topic) err() error {
	if err := t.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// invalidate makes every later use of the files fail, and reports whether this was the first call.
func (t *Topic) invalidate(why error) bool { return t.failure.CompareAndSwap(nil, &why) }

// fail invalidates the files after an error, and frees their space at once, because the broker needs it if the disk is full. It
// returns ErrLost or an ErrUnusable. The caller must not hold the lock of any Log.
func (t *Topic) fail(cause error) error {
	switch {
	case errors.Is(cause, ErrLost) || t.isWiped():
		cause = ErrLost
	case !errors.Is(cause, ErrUnusable):
		cause = writeFailed("%s", explainWriteError(cause))
	}

	if t.invalidate(cause) {
		t.area.pauseIfUnusable(cause, pauseAfterFailedTopic)
		_ = t.removeLogs() // discard tries again
	}
	return t.err()
}

// Seal makes the files durable, and records that the next CreateTopic loads them. The broker must still have the empty topic, and
// all Logs must be closed. Seal waits for the result of the self-test.
func (t *Topic) Seal(ctx context.Context) error {
	if err := t.area.awaitSelfTest(ctx); err != nil {
		return err
	}
	unlock, err := t.area.lock(ctx, t.key.Name)
	if err != nil {
		return err
	}
	defer unlock()

	if err := t.err(); err != nil || t.manifest.Get().Sealed {
		return err
	}
	empty, err := t.area.cfg.Broker.Topic(ctx, t.key.Name)
	if err != nil {
		return err
	}

	brokerLayout, err := t.area.locate(ctx, empty)
	switch {
	case errors.Is(err, ErrUnusable):
		return t.fail(err)
	case err != nil:
		return err
	case !t.canResumeIn(brokerLayout):
		return t.fail(ErrLost)
	}
	return t.seal(empty.UUID, brokerLayout.MultipleDirs)
}

func (t *Topic) seal(emptyTopicID [16]byte, multipleDirs bool) error {
	n := t.manifest.Get()
	n.Sealed = true
	n.EmptyTopicID = emptyTopicID
	n.Layout.MultipleDirs = multipleDirs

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
		paths = append(paths, t.tagPath(dir.Path), dir.Path)
	}

	if err := t.area.syncAll(paths); err != nil {
		return t.fail(err)
	}
	t.hit(failpoint.SegmentsSynced)

	if err := t.save(n); err != nil {
		return t.fail(err)
	}
	t.hit(failpoint.SegmentsSealed)
	return nil
}

package staging

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/broker"
	"lockstep/internal/sys/failpoint"
)

// loadAttempts is how often a topic is created before the files are given up. A broker that restarts just before the
// request sets the folders aside, and creates empty logs.
const loadAttempts = 3

var errNotLoaded = failure("the broker did not load the segment files of a new topic: see its log")

// CreateTopic is broker.Admin.CreateTopic, but the broker loads key's files if they are sealed. Every topic must be created in
// this way, because the broker would load another owner's folders as well.
//
// With sealed files it can be repeated after any error or crash, even if the topic exists by then, and may replace that topic.
// If the files cannot be loaded, it still returns a topic, whose partitions are each empty or whole.
func (a *Area) CreateTopic(ctx context.Context, key Key, partitions int32, config map[string]string) (broker.TopicInfo, error) {
	if a.cfg.Enabled && !a.swept.Load() {
		if err := a.findOrphans(ctx); err != nil {
			return broker.TopicInfo{}, err
		}
	}
	unlock, err := a.lock(ctx, key.Name)
	if err != nil {
		return broker.TopicInfo{}, err
	}
	defer unlock()

	if err := a.withdrawOthers(ctx, key); err != nil {
		return broker.TopicInfo{}, err
	}

	t := a.topic(key)
	if t == nil || !t.note.Get().Sealed {
		return a.cfg.Broker.CreateTopic(ctx, key.Name, partitions, config)
	}

	info, err := t.load(ctx, partitions, config)
	if errors.Is(err, ErrUnusable) || errors.Is(err, ErrLost) {
		return t.abandon(ctx, err, partitions, config)
	}
	return info, err
}

func (a *Area) withdrawOthers(ctx context.Context, key Key) error {
	for _, other := range a.topicsWhere(func(t *Topic) bool { return t.key.Name == key.Name && t.key != key }) {
		if err := other.withdraw(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Loaded reports whether a topic of the broker was made of key's files. If CreateTopic has not returned it, it may still lack
// partitions: call CreateTopic again.
func (a *Area) Loaded(key Key, info broker.TopicInfo) bool {
	t := a.topic(key)
	if t == nil {
		return false
	}

	n := t.note.Get()
	if n.isLoaded() {
		return n.Loaded == info.UUID
	}
	return n.Sealed && n.Empty != info.UUID && slices.ContainsFunc(n.filled(0, info.Partitions), t.hasFolder)
}

func (t *Topic) hasFolder(partition int32) bool { return exists(t.tag(t.log(partition).folder())) }

// load creates the topic from sealed files. The name is locked.
func (t *Topic) load(ctx context.Context, partitions int32, config map[string]string) (broker.TopicInfo, error) {
	if t.note.Get().isLoaded() {
		return t.loadedBefore(ctx, partitions)
	}
	t.hit(failpoint.SegmentsLoadBefore)

	wasUntidy := t.untidy
	t.untidy = true
	for attempt := range loadAttempts {
		info, err := t.create(ctx, partitions, config)
		if err != nil {
			return broker.TopicInfo{}, err
		}

		whole, err := t.compare(ctx, info)
		if err == nil && whole {
			err = t.awaitTopicID(ctx, info)
		}
		if err != nil {
			return broker.TopicInfo{}, err
		}
		if whole {
			t.untidy = wasUntidy || attempt > 0
			return info, t.noteLoaded(info)
		}

		if err := t.area.cfg.Broker.DeleteTopic(ctx, t.key.Name); err != nil {
			return broker.TopicInfo{}, err
		}
		if err := t.withdraw(ctx); err != nil {
			return broker.TopicInfo{}, err
		}
	}
	return broker.TopicInfo{}, errNotLoaded
}

// loadedBefore returns the topic that has loaded the files. They are never loaded twice: the broker may have appended to them.
func (t *Topic) loadedBefore(ctx context.Context, partitions int32) (broker.TopicInfo, error) {
	info, err := t.existing(ctx)
	if err != nil {
		return info, err
	}
	if info.UUID != t.note.Get().Loaded {
		return broker.TopicInfo{}, ErrLost
	}
	return t.grow(ctx, max(partitions, info.Partitions))
}

// existing returns the broker's topic, which has no partitions if there is none.
func (t *Topic) existing(ctx context.Context) (broker.TopicInfo, error) {
	info, err := t.area.cfg.Broker.Topic(ctx, t.key.Name)
	if errors.Is(err, broker.ErrNoTopic) {
		return broker.TopicInfo{}, nil
	}
	return info, err
}

func (t *Topic) grow(ctx context.Context, partitions int32) (broker.TopicInfo, error) {
	if err := t.area.cfg.Broker.ExtendTopic(ctx, t.key.Name, partitions); err != nil {
		return broker.TopicInfo{}, err
	}
	return t.area.cfg.Broker.Topic(ctx, t.key.Name)
}

// create places the folders and creates the topic, or does what an earlier call has left of that.
func (t *Topic) create(ctx context.Context, partitions int32, config map[string]string) (broker.TopicInfo, error) {
	info, err := t.existing(ctx)
	if err == nil && info.Partitions > 0 {
		_, err = t.compare(ctx, info)
	}
	if err == nil && info.Partitions < partitions {
		err = t.prepare(ctx, t.note.Get().filled(info.Partitions, partitions), config)
	}
	if err != nil {
		return broker.TopicInfo{}, err
	}
	t.hit(failpoint.SegmentsPlaced)

	if info.Partitions > 0 {
		info, err = t.grow(ctx, max(partitions, info.Partitions))
	} else {
		info, err = t.area.cfg.Broker.CreateTopic(ctx, t.key.Name, partitions, config)
	}
	t.hit(failpoint.SegmentsCreated)
	return info, err
}

// prepare makes the broker find these partitions' files when it creates them.
func (t *Topic) prepare(ctx context.Context, partitions []int32, config map[string]string) error {
	if t.err() != nil || t.wiped() {
		return t.fail(ErrLost)
	}
	if _, err := t.area.checkRelease(ctx); err != nil {
		return err
	}
	limits, err := t.area.limits(ctx, config)
	if err != nil {
		return err
	}
	t.limits.Set(limits)

	l := t.note.Get().Layout
	if err := t.place(ctx, partitions); err != nil || !l.Several {
		return err
	}

	byDir := make(map[string][]int32)
	for _, p := range partitions {
		dir := l.dirOf(p).OnBroker
		byDir[dir] = append(byDir[dir], p)
	}
	for dir, its := range byDir {
		if err := t.area.cfg.Broker.PreferLogDir(ctx, dir, t.key.Name, its); err != nil {
			return refusedByBroker(err)
		}
	}
	return nil
}

// compare reports whether each partition of the broker's topic has its staged log. Without an error the topic has no other
// records, or is whole. So one that is not whole may be deleted.
func (t *Topic) compare(ctx context.Context, info broker.TopicInfo) (whole bool, err error) {
	n := t.note.Get()
	errExists := fmt.Errorf("create topic %s: %w", t.key.Name, &broker.CodeError{Code: kerr.TopicAlreadyExists.Code})
	if info.UUID == n.Empty {
		return false, errExists
	}
	starts, ends, err := t.area.cfg.Broker.LogEnds(ctx, t.key.Name, info.Partitions)
	if err != nil {
		return false, err
	}

	whole = true
	hasOthers := false
	for p := range info.Partitions {
		var want bounds
		if int(p) < len(n.Logs) {
			want = n.Logs[p]
		}

		ours := want.End > 0 && t.hasFolder(p)
		hasOthers = hasOthers || ends[p] > want.End || ends[p] > 0 && !ours
		// The broker's retention may have moved the start already.
		whole = whole && (want.End == 0 || ours && starts[p] >= want.Start && ends[p] >= want.End)
	}

	if hasOthers && (!whole || len(n.filled(0, info.Partitions)) == 0) {
		return false, errExists
	}
	return whole, nil
}

// awaitTopicID returns when the loaded folders would outlast a crash of the broker. It serves a log before it has written the
// topic id, and at a start it replaces a folder without one by an empty log.
func (t *Topic) awaitTopicID(ctx context.Context, info broker.TopicInfo) error {
	for _, p := range t.note.Get().filled(0, info.Partitions) {
		folder := t.log(p).folder()
		if !poll(ctx, topicIDWait, func() bool { return !t.waits(folder) }) || !t.hasFolder(p) {
			return fmt.Errorf("%s: %w", folder, errNoTopicID)
		}
	}
	return nil
}

func (t *Topic) noteLoaded(info broker.TopicInfo) error {
	n := t.note.Get()
	n.Loaded = info.UUID
	if err := t.save(n); err != nil || t.ownedByArea() {
		return err
	}

	var bytes int64
	for _, p := range n.filled(0, info.Partitions) {
		bytes += n.Logs[p].Bytes
	}
	t.area.loads.Add(1)
	t.area.bytes.Add(bytes)
	t.area.guard.NoteLoad()
	t.area.cfg.Logger.Info("loaded segment files", "topic", t.key.Name, "partitions", info.Partitions, "bytes", bytes)
	t.hit(failpoint.SegmentsLoaded)
	return nil
}

// abandon gives up files that cannot be loaded, and creates the partitions that the broker lacks without them.
func (t *Topic) abandon(ctx context.Context, cause error, partitions int32, config map[string]string) (broker.TopicInfo, error) {
	_ = t.fail(cause) // it returns the cause

	info, err := t.existing(ctx)
	if err == nil {
		err = t.discard(ctx)
	}
	if err != nil {
		return broker.TopicInfo{}, err
	}

	if info.Partitions > 0 && !t.note.Get().isLoaded() { // load has compared it
		return t.grow(ctx, max(partitions, info.Partitions))
	}
	return t.area.cfg.Broker.CreateTopic(ctx, t.key.Name, partitions, config)
}

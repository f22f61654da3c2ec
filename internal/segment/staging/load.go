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

// loadAttempts is how many times a topic is created before its files are abandoned. A broker that restarts just before the
// request renames the folders as strays, and creates empty logs.
const loadAttempts = 3

var errNotLoaded = writeFailed("the broker did not load the segment files of a new topic: see its log")

// CreateTopic is like broker.Admin.CreateTopic, but the broker loads key's files if they are sealed. Every topic must be created
// through this method, because the broker would otherwise load folders that another owner has left under the same name.
//
// With sealed files, the call can be repeated after any error or crash, even if the topic exists by then, and may replace that
// topic. If the files cannot be loaded, it still returns a topic, in which each partition is either empty or completely loaded.
func (a *Area) CreateTopic(ctx context.Context, key Key, partitions int32, config map[string]string) (broker.TopicInfo, error) {
	if a.cfg.Enabled {
		if err := a.registerOrphansOnce(ctx); err != nil {
			return broker.TopicInfo{}, err
		}
	}
	unlock, err := a.lock(ctx, key.Name)
	if err != nil {
		return broker.TopicInfo{}, err
	}
	defer unlock()

	if err := a.cleanOtherOwners(ctx, key); err != nil {
		return broker.TopicInfo{}, err
	}

	t := a.topic(key)
	if t == nil || !t.manifest.Get().Sealed {
		return a.cfg.Broker.CreateTopic(ctx, key.Name, partitions, config)
	}

	info, err := t.load(ctx, partitions, config)
	if errors.Is(err, ErrUnusable) || errors.Is(err, ErrLost) {
		return t.abandon(ctx, err, partitions, config)
	}
	return info, err
}

func (a *Area) cleanOtherOwners(ctx context.Context, key Key) error {
	for _, other := range a.topicsWhere(func(t *Topic) bool { return t.key.Name == key.Name && t.key != key }) {
		if err := other.cleanFolders(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Loaded reports whether a topic of the broker was loaded from key's files. Unless CreateTopic has returned the topic, it may
// still lack partitions, and CreateTopic must be called again.
func (a *Area) Loaded(key Key, info broker.TopicInfo) bool {
	t := a.topic(key)
	if t == nil {
		return false
	}

	n := t.manifest.Get()
	if n.isLoaded() {
		return n.LoadedTopicID == info.UUID
	}
	return n.Sealed && n.EmptyTopicID != info.UUID && slices.ContainsFunc(n.stagedPartitions(0, info.Partitions), t.hasFolder)
}

func (t *Topic) hasFolder(partition int32) bool { return exists(t.tagPath(t.log(partition).folder())) }

// load creates the topic from sealed files. The caller must hold the name's lock.
func (t *Topic) load(ctx context.Context, partitions int32, config map[string]string) (broker.TopicInfo, error) {
	if t.manifest.Get().isLoaded() {
		return t.reuseLoadedTopic(ctx, partitions)
	}
	t.hit(failpoint.SegmentsLoadBefore)

	neededListing := t.needsListing
	t.needsListing = true
	for attempt := range loadAttempts {
		info, err := t.create(ctx, partitions, config)
		if err != nil {
			return broker.TopicInfo{}, err
		}

		complete, err := t.compareWithBroker(ctx, info)
		if err == nil && complete {
			err = t.awaitTopicID(ctx, info)
		}
		if err != nil {
			return broker.TopicInfo{}, err
		}
		if complete {
			t.needsListing = neededListing || attempt > 0
			return info, t.recordLoaded(info)
		}

		if err := t.area.cfg.Broker.DeleteTopic(ctx, t.key.Name); err != nil {
			return broker.TopicInfo{}, err
		}
		if err := t.cleanFolders(ctx); err != nil {
			return broker.TopicInfo{}, err
		}
	}
	return broker.TopicInfo{}, errNotLoaded
}

// reuseLoadedTopic returns the topic that has loaded the files. Files are never loaded twice, because the broker may have changed them.
func (t *Topic) reuseLoadedTopic(ctx context.Context, partitions int32) (broker.TopicInfo, error) {
	info, err := t.brokerTopic(ctx)
	if err != nil {
		return info, err
	}
	if info.UUID != t.manifest.Get().LoadedTopicID {
		return broker.TopicInfo{}, ErrLost
	}
	return t.grow(ctx, max(partitions, info.Partitions))
}

// brokerTopic returns the broker's topic, or a TopicInfo without partitions if the topic does not exist.
func (t *Topic) brokerTopic(ctx context.Context) (broker.TopicInfo, error) {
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

// create places the folders and creates the topic. It skips the steps that an earlier call has completed.
func (t *Topic) create(ctx context.Context, partitions int32, config map[string]string) (broker.TopicInfo, error) {
	info, err := t.brokerTopic(ctx)
	if err == nil && info.Partitions > 0 {
		_, err = t.compareWithBroker(ctx, info)
	}
	if err == nil && info.Partitions < partitions {
		err = t.prepare(ctx, t.manifest.Get().stagedPartitions(info.Partitions, partitions), config)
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

// prepare places the partitions' folders, and tells a broker with several log directories which one to use for each.
func (t *Topic) prepare(ctx context.Context, partitions []int32, config map[string]string) error {
	if t.err() != nil || t.isWiped() {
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

	l := t.manifest.Get().Layout
	if err := t.place(ctx, partitions); err != nil || !l.MultipleDirs {
		return err
	}

	byDir := make(map[string][]int32)
	for _, p := range partitions {
		dir := l.dirOf(p).BrokerPath
		byDir[dir] = append(byDir[dir], p)
	}
	for dir, inDir := range byDir {
		if err := t.area.cfg.Broker.PreferLogDir(ctx, dir, t.key.Name, inDir); err != nil {
			return unusableIfPermanent(err)
		}
	}
	return nil
}

// compareWithBroker reports whether every partition of the broker's topic has its staged log. If it returns false without an error, the
// topic has no records other than the staged ones, and may be deleted.
func (t *Topic) compareWithBroker(ctx context.Context, info broker.TopicInfo) (complete bool, err error) {
	n := t.manifest.Get()
	errExists := fmt.Errorf("create topic %s: %w", t.key.Name, &broker.CodeError{Code: kerr.TopicAlreadyExists.Code})
	if info.UUID == n.EmptyTopicID {
		return false, errExists
	}
	starts, ends, err := t.area.cfg.Broker.LogEnds(ctx, t.key.Name, info.Partitions)
	if err != nil {
		return false, err
	}

	complete = true
	hasOtherRecords := false
	for p := range info.Partitions {
		var want bounds
		if int(p) < len(n.Logs) {
			want = n.Logs[p]
		}

		isStaged := want.End > 0 && t.hasFolder(p)
		hasOtherRecords = hasOtherRecords || ends[p] > want.End || ends[p] > 0 && !isStaged
		// The broker's retention may have moved the start already.
		complete = complete && (want.End == 0 || isStaged && starts[p] >= want.Start && ends[p] >= want.End)
	}

	if hasOtherRecords && (!complete || len(n.stagedPartitions(0, info.Partitions)) == 0) {
		return false, errExists
	}
	return complete, nil
}

// awaitTopicID waits until the loaded folders would survive a crash of the broker. The broker serves a log before it has written
// the topic id, and at startup it replaces a folder without a topic id by an empty log.
func (t *Topic) awaitTopicID(ctx context.Context, info broker.TopicInfo) error {
	for _, p := range t.manifest.Get().stagedPartitions(0, info.Partitions) {
		folder := t.log(p).folder()
		if !poll(ctx, topicIDWait, func() bool { return !t.awaitsLoad(folder) }) || !t.hasFolder(p) {
			return fmt.Errorf("%s: %w", folder, errNoTopicID)
		}
	}
	return nil
}

func (t *Topic) recordLoaded(info broker.TopicInfo) error {
	n := t.manifest.Get()
	n.LoadedTopicID = info.UUID
	if err := t.save(n); err != nil || t.ownedByArea() {
		return err
	}

	var bytes int64
	for _, p := range n.stagedPartitions(0, info.Partitions) {
		bytes += n.Logs[p].Bytes
	}
	t.area.loadedTopics.Add(1)
	t.area.loadedBytes.Add(bytes)
	t.area.guard.NotifyLoad()
	t.area.cfg.Logger.Info("loaded segment files", "topic", t.key.Name, "partitions", info.Partitions, "bytes", bytes)
	t.hit(failpoint.SegmentsLoaded)
	return nil
}

// abandon discards files that cannot be loaded, and creates the missing partitions empty.
func (t *Topic) abandon(ctx context.Context, cause error, partitions int32, config map[string]string) (broker.TopicInfo, error) {
	_ = t.fail(cause) // the caller already knows the cause

	info, err := t.brokerTopic(ctx)
	if err == nil {
		err = t.discard(ctx)
	}
	if err != nil {
		return broker.TopicInfo{}, err
	}

	if info.Partitions > 0 && !t.manifest.Get().isLoaded() { // load has checked that the topic has only staged records
		return t.grow(ctx, max(partitions, info.Partitions))
	}
	return t.area.cfg.Broker.CreateTopic(ctx, t.key.Name, partitions, config)
}

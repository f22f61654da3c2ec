package staging

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/segment"
	"lockstep/internal/sys/durable"
	"lockstep/internal/sys/failpoint"
)

const (
	barrierTopic = broker.ScratchTopic + "-barrier"
	// brokerTimeout limits requests to the broker for which no caller provides a context.
	brokerTimeout = time.Minute
)

// Discard removes key's staged files, unused folders and manifest, but nothing that a topic of the broker uses. If there are
// unused folders, it fails while the broker is down.
func (a *Area) Discard(key Key) error {
	if a.topic(key) == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(a.ctx, brokerTimeout)
	defer cancel()
	unlock, err := a.lock(ctx, key.Name)
	if err != nil {
		return err
	}
	defer unlock()

	if t := a.topic(key); t != nil {
		return t.discard(ctx)
	}
	return nil
}

// discard implements Discard. The caller must hold the name's lock.
func (t *Topic) discard(ctx context.Context) error {
	t.invalidate(ErrLost)
	if err := t.cleanFolders(ctx); err != nil {
		return fmt.Errorf("remove the staged folders of topic %s: %w", t.key.Name, err)
	}

	// Leftover plain files are harmless, so they must not block a copy with Produce. registerOrphans removes them later.
	if err := t.removeFiles(); err != nil {
		t.area.cfg.Logger.Warn("cannot remove staged segment files", "topic", t.key.Name, "error", err)
	}
	t.hit(failpoint.SegmentsDiscarding)
	return t.removeManifest()
}

func (t *Topic) removeLogs() (err error) {
	for _, l := range t.allLogs() {
		l.mu.Lock()
		err = errors.Join(err, l.release(), l.unlink(0))
		l.mu.Unlock()
	}
	return err
}

func (t *Topic) removeFiles() error {
	if err := t.removeLogs(); err != nil {
		return err
	}

	for _, dir := range t.manifest.Get().Layout.Dirs {
		names, err := t.listIfNeeded(dir)
		for _, name := range names {
			if strings.HasPrefix(name, t.id+"_") {
				err = errors.Join(err, remove(filepath.Join(dir.Path, name)))
			}
		}
		if err == nil {
			err = remove(t.tagPath(dir.Path))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// listIfNeeded lists a log directory only if needsListing is set, so that thousands of topics do not each list thousands of names.
func (t *Topic) listIfNeeded(dir logDir) ([]string, error) {
	if !t.needsListing {
		return nil, nil
	}

	f, err := os.Open(dir.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(0)
}

// cleanFolders removes the topic's folders that the broker does not use, and untags the others. The caller holds the name's lock.
func (t *Topic) cleanFolders(ctx context.Context) error {
	n := t.manifest.Get()
	if !n.Sealed {
		return nil
	}

	if n.isLoaded() {
		for _, p := range n.stagedPartitions(0, int32(len(n.Logs))) {
			folder := t.log(p).folder()
			if !t.needsListing || !t.awaitsLoad(folder) {
				t.untag(folder)
			}
		}
	}

	for _, dir := range n.Layout.Dirs {
		if err := t.cleanFoldersIn(ctx, dir); err != nil {
			return err
		}
	}
	return nil
}

// untag removes the tag file from a folder, which then belongs to the broker alone.
func (t *Topic) untag(folder string) {
	if err := remove(t.tagPath(folder)); err != nil {
		t.area.cfg.Logger.Warn("cannot remove an empty file from a partition's folder", "error", err)
	}
}

func (t *Topic) cleanFoldersIn(ctx context.Context, dir logDir) error {
	folders, err := t.sweepFolders(dir)
	if err != nil || len(folders) == 0 {
		return err
	}

	// A broker shuts down if a folder disappears while it is being opened, so wait until it has started and executed all earlier requests.
	if err := t.area.awaitBrokerBarrier(ctx); err != nil {
		return err
	}
	info, err := t.brokerTopic(ctx)
	var ends map[int32]int64
	if err == nil && info.Partitions > 0 {
		_, ends, err = t.area.cfg.Broker.LogEnds(ctx, t.key.Name, info.Partitions)
	}
	if err == nil {
		folders, err = t.sweepFolders(dir) // the broker may have renamed some
	}
	if err != nil {
		return err
	}

	var unused []string
	for _, folder := range folders {
		partition, isPartition := t.partitionOf(filepath.Base(folder))
		if isPartition && (ends[partition] > 0 || !t.awaitsLoad(folder)) {
			t.invalidate(ErrLost) // the staged files have become the broker's segments
			t.untag(folder)
			continue
		}
		unused = append(unused, folder)
	}
	return t.removeFolders(dir, unused)
}

// removeFolders gives all folders names that Kafka skips before it deletes any. The broker thus never sees a partly deleted
// folder, even after a power failure, and has no time to restart between awaitBrokerBarrier and the last rename.
func (t *Topic) removeFolders(dir logDir, folders []string) error {
	var n int32
	for _, folder := range folders {
		for exists(segment.SkippedFolder(dir.Path, t.id, n)) {
			n++
		}

		err := os.Rename(folder, segment.SkippedFolder(dir.Path, t.id, n))
		switch {
		case err == nil:
		case strings.HasSuffix(folder, segment.StraySuffix): // a stray folder is never loaded, so it must not block the copy
			t.area.cfg.Logger.Warn("cannot remove staged segment files", "topic", t.key.Name, "error", err)
		default:
			return fmt.Errorf("%w: let this node write to the log directory, or restart the broker", err)
		}
	}

	if err := durable.Sync(dir.Path); err != nil {
		return err
	}
	_, err := t.sweepFolders(dir) // this deletes the renamed folders
	return err
}

// sweepFolders removes the topic's work folders, and returns the partition folders and stray folders that have the topic's tag.
func (t *Topic) sweepFolders(dir logDir) (folders []string, err error) {
	names, err := t.listIfNeeded(dir)
	for _, name := range names {
		path := filepath.Join(dir.Path, name)
		_, isPartition := t.partitionOf(name)
		switch {
		case strings.HasSuffix(name, "."+t.id+segment.StraySuffix):
			if err := os.RemoveAll(path); err != nil {
				t.area.cfg.Logger.Warn("cannot remove staged segment files", "topic", t.key.Name, "error", err)
			}
		case (isPartition || strings.HasSuffix(name, segment.StraySuffix)) && exists(t.tagPath(path)):
			folders = append(folders, path)
		}
	}
	return folders, err
}

func (t *Topic) partitionOf(folderName string) (int32, bool) {
	digits, ok := strings.CutPrefix(folderName, t.key.Name+"-")
	partition, err := strconv.ParseUint(digits, 10, 31)
	return int32(partition), ok && err == nil
}

// awaitBrokerBarrier waits until the broker has started, and has applied all earlier requests to its folders. The broker applies topic
// changes in order, so it is enough to wait for the creation of one more topic.
func (a *Area) awaitBrokerBarrier(ctx context.Context) error {
	unlock, err := a.lock(ctx, barrierTopic)
	if err != nil {
		return err
	}
	defer unlock()

	if err := a.dropScratch(ctx, barrierTopic); err != nil {
		return err
	}
	if _, err := a.cfg.Broker.CreateTopic(ctx, barrierTopic, 1, scratchConfig); err != nil {
		return err
	}
	return a.cfg.Broker.DeleteTopic(ctx, barrierTopic)
}

// dropScratch deletes a scratch topic if it exists, for example after a crash.
func (a *Area) dropScratch(ctx context.Context, name string) error {
	_, err := a.cfg.Broker.Topic(ctx, name)
	if errors.Is(err, broker.ErrNoTopic) {
		return nil
	}
	return a.cfg.Broker.DeleteTopic(ctx, name)
}

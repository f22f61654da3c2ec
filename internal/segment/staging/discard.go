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
	"lockstep/internal/sys/failpoint"
)

const (
	barrierTopic = broker.ScratchTopic + "-barrier"
	// brokerTimeout bounds the work with the broker for which no caller gives a context.
	brokerTimeout = time.Minute
)

// Discard removes key's staged files, unused folders and note, but nothing that a topic of the broker uses. If there are unused
// folders, it fails while the broker is down.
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

// discard needs the name locked.
func (t *Topic) discard(ctx context.Context) error {
	t.end(ErrLost)
	if err := t.withdraw(ctx); err != nil {
		return fmt.Errorf("remove the staged folders of topic %s: %w", t.key.Name, err)
	}

	// Plain files harm nothing, so they must not hold up a copy by Produce. findOrphans comes back to them.
	if err := t.removeFiles(); err != nil {
		t.area.cfg.Logger.Warn("cannot remove staged segment files", "topic", t.key.Name, "error", err)
	}
	t.hit(failpoint.SegmentsDiscarding)
	return t.forget()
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

	for _, dir := range t.note.Get().Layout.Dirs {
		names, err := t.listIfUntidy(dir)
		for _, name := range names {
			if strings.HasPrefix(name, t.id+"_") {
				err = errors.Join(err, remove(filepath.Join(dir.Path, name)))
			}
		}
		if err == nil {
			err = remove(t.tag(dir.Path))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// listIfUntidy spares thousands of topics a listing each of a directory with thousands of names.
func (t *Topic) listIfUntidy(dir logDir) ([]string, error) {
	if !t.untidy {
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

// withdraw removes the topic's folders that the broker does not use, and takes the tags out of the others. The name is locked.
func (t *Topic) withdraw(ctx context.Context) error {
	n := t.note.Get()
	if !n.Sealed {
		return nil
	}

	if n.isLoaded() {
		for _, p := range n.filled(0, int32(len(n.Logs))) {
			folder := t.log(p).folder()
			if !t.untidy || !t.waits(folder) {
				t.untag(folder)
			}
		}
	}

	for _, dir := range n.Layout.Dirs {
		if err := t.withdrawFrom(ctx, dir); err != nil {
			return err
		}
	}
	return nil
}

// untag leaves a folder to the broker.
func (t *Topic) untag(folder string) {
	if err := remove(t.tag(folder)); err != nil {
		t.area.cfg.Logger.Warn("cannot remove an empty file from a partition's folder", "error", err)
	}
}

func (t *Topic) withdrawFrom(ctx context.Context, dir logDir) error {
	folders, err := t.findFolders(dir)
	if err != nil || len(folders) == 0 {
		return err
	}

	// A broker that loses a folder while it opens it shuts down. It may be starting, or have a request whose response was lost.
	if err := t.area.barrier(ctx); err != nil {
		return err
	}
	info, err := t.existing(ctx)
	var ends map[int32]int64
	if err == nil && info.Partitions > 0 {
		_, ends, err = t.area.cfg.Broker.LogEnds(ctx, t.key.Name, info.Partitions)
	}
	if err == nil {
		folders, err = t.findFolders(dir) // the broker may have renamed some
	}
	if err != nil {
		return err
	}

	var unused []string
	for _, folder := range folders {
		partition, isPartition := t.partitionOf(filepath.Base(folder))
		if isPartition && (ends[partition] > 0 || !t.waits(folder)) {
			t.end(ErrLost) // the staged files are the broker's segments now
			t.untag(folder)
			continue
		}
		unused = append(unused, folder)
	}
	return t.removeFolders(dir, unused)
}

// removeFolders first makes work folders of them all. So the broker never sees half a folder, even after a power cut, and has
// no time to restart after the barrier.
func (t *Topic) removeFolders(dir logDir, folders []string) error {
	var n int32
	for _, folder := range folders {
		for exists(segment.SkippedFolder(dir.Path, t.id, n)) {
			n++
		}

		err := os.Rename(folder, segment.SkippedFolder(dir.Path, t.id, n))
		switch {
		case err == nil:
		case strings.HasSuffix(folder, segment.StraySuffix): // no topic loads it, so it must not hold up a copy by Produce
			t.area.cfg.Logger.Warn("cannot remove staged segment files", "topic", t.key.Name, "error", err)
		default:
			return fmt.Errorf("%w: let this node write to the log directory, or restart the broker", err)
		}
	}

	if err := syncPath(dir.Path); err != nil {
		return err
	}
	_, err := t.findFolders(dir)
	return err
}

// findFolders returns the partitions' folders and the strays that have the topic's tag. It removes work folders on the way.
func (t *Topic) findFolders(dir logDir) (folders []string, err error) {
	names, err := t.listIfUntidy(dir)
	for _, name := range names {
		path := filepath.Join(dir.Path, name)
		_, isPartition := t.partitionOf(name)
		switch {
		case strings.HasSuffix(name, "."+t.id+segment.StraySuffix):
			if err := os.RemoveAll(path); err != nil {
				t.area.cfg.Logger.Warn("cannot remove staged segment files", "topic", t.key.Name, "error", err)
			}
		case (isPartition || strings.HasSuffix(name, segment.StraySuffix)) && exists(t.tag(path)):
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

// barrier returns when the broker has started, and has done to its folders what earlier requests asked for. It applies
// changes of topics in their order, so it is enough to see it create one more.
func (a *Area) barrier(ctx context.Context) error {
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

// dropScratch deletes a scratch topic that a crash has left.
func (a *Area) dropScratch(ctx context.Context, name string) error {
	_, err := a.cfg.Broker.Topic(ctx, name)
	if errors.Is(err, broker.ErrNoTopic) {
		return nil
	}
	return a.cfg.Broker.DeleteTopic(ctx, name)
}

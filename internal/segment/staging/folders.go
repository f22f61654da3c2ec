package staging

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"lockstep/internal/segment"
	"lockstep/internal/sys/durable"
	"lockstep/internal/sys/failpoint"
)

func (l *Log) folder() string { return segment.Folder(l.dir.Path, l.topic.key.Name, l.partition) }

// workFolder is where the folder is built. Kafka skips it, and so starts even if it may not write the folder yet.
func (l *Log) workFolder() string { return segment.SkippedFolder(l.dir.Path, l.topic.id, l.partition) }

// awaitsLoad reports whether a folder has the topic's tag, and has not been loaded by the broker yet.
func (t *Topic) awaitsLoad(folder string) bool {
	return exists(t.tagPath(folder)) && missing(filepath.Join(folder, segment.PartitionMetadata))
}

// place creates the folders of partitions that the broker does not have yet. Each appears atomically, already synced and writable.
func (t *Topic) place(ctx context.Context, partitions []int32) error {
	if err := t.awaitDeleted(ctx, partitions); err != nil {
		return err
	}

	var logs []*Log
	for _, p := range partitions {
		if !t.awaitsLoad(t.log(p).folder()) {
			logs = append(logs, t.log(p))
		}
	}
	if err := t.assemble(logs); err != nil {
		return t.fail(err)
	}
	t.hit(failpoint.SegmentsAssembled)

	for _, l := range logs {
		if err := os.Rename(l.workFolder(), l.folder()); err != nil {
			return t.fail(err)
		}
		t.hit(failpoint.SegmentsFolderPlaced)
	}
	for _, dir := range t.manifest.Get().Layout.Dirs {
		if err := durable.Sync(dir.Path); err != nil {
			return t.fail(err)
		}
	}
	return nil
}

// awaitDeleted waits until the broker has renamed the deleted topic's folders, which happens after the topic has left its metadata.
func (t *Topic) awaitDeleted(ctx context.Context, partitions []int32) error {
	var folders []string
	for _, dir := range t.manifest.Get().Layout.Dirs {
		for _, p := range partitions {
			folders = append(folders, segment.Folder(dir.Path, t.key.Name, p))
		}
	}
	allGone := func() bool {
		folders = slices.DeleteFunc(folders, func(folder string) bool { return missing(folder) || t.awaitsLoad(folder) })
		return len(folders) == 0
	}
	if poll(ctx, renameWait, allGone) {
		return nil
	}

	if err := t.area.awaitBrokerBarrier(ctx); err != nil || allGone() {
		return err
	}
	if exists(t.tagPath(folders[0])) {
		return errors.New("the broker has executed an earlier request to create the topic")
	}
	return writeFailed("%s is still there after its topic was deleted: see the broker's log", folders[0])
}

// assemble builds the logs' work folders. It writes all files before it syncs any, so that the fsyncs share journal commits.
func (t *Topic) assemble(logs []*Log) error {
	var paths []string
	for _, l := range logs {
		err := l.do(func() error {
			written, err := l.assemble()
			paths = append(paths, written...)
			return err
		})
		if err != nil {
			return err
		}
	}
	return t.area.syncAll(paths)
}

// assemble builds the log's work folder, and returns the paths to sync.
func (l *Log) assemble() ([]string, error) {
	if err := l.recover(); err != nil {
		return nil, err
	}
	if l.bounds() != l.topic.manifest.Get().Logs[l.partition] {
		return nil, ErrLost
	}

	folder := l.workFolder()
	if err := errors.Join(os.RemoveAll(folder), os.Mkdir(folder, 0o700)); err != nil {
		return nil, err
	}
	l.topic.hit(failpoint.SegmentsFolderMade)

	paths := []string{folder, l.topic.tagPath(folder)}
	var b *segment.Builder
	for i, s := range l.segments {
		var err error
		if b, err = l.rebuildExact(s, b); err != nil {
			return nil, err
		}

		next := s.End
		if i+1 < len(l.segments) {
			next = l.segments[i+1].Base
		}
		written, err := l.linkSegment(s, b.Files(next))
		if err != nil {
			return nil, err
		}
		paths = append(paths, written...)
	}
	return paths, errors.Join(l.dir.Access.writeFile(l.topic.tagPath(folder), nil), l.dir.Access.grantPath(folder))
}

// linkSegment links a segment into the work folder, and writes its other files. The staged file stays, in case the folder becomes a stray.
func (l *Log) linkSegment(s stagedSegment, files map[string][]byte) (paths []string, err error) {
	log := filepath.Join(l.workFolder(), segment.FileName(s.Base, segment.LogSuffix))
	if err := os.Link(l.path(s), log); err != nil {
		return nil, err
	}

	if s.Size == 0 && len(l.segments) > 1 {
		// Kafka takes an empty segment's modification time for its highest timestamp. A lookup of any earlier time would end
		// there without a result, and retention would stop there.
		beforeEpoch := time.Unix(-1, 0)
		if err := os.Chtimes(log, beforeEpoch, beforeEpoch); err != nil {
			return nil, err
		}
		paths = append(paths, log)
	}

	for name, content := range files {
		path := filepath.Join(l.workFolder(), name)
		if err := l.dir.Access.writeFile(path, content); err != nil {
			return nil, err
		}
		paths = append(paths, path)
	}
	return paths, nil
}

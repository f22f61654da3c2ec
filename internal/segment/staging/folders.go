package staging

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"lockstep/internal/segment"
	"lockstep/internal/sys/failpoint"
)

func (l *Log) folder() string { return segment.Folder(l.dir.Path, l.topic.key.Name, l.partition) }

// workFolder is where the folder is made. A broker would not start with one that it may not write yet.
func (l *Log) workFolder() string { return segment.SkippedFolder(l.dir.Path, l.topic.id, l.partition) }

// waits reports whether a folder is one of the topic's, and no topic of the broker has taken it.
func (t *Topic) waits(folder string) bool {
	return exists(t.tag(folder)) && missing(filepath.Join(folder, segment.PartitionMetadata))
}

// place gives partitions that the broker lacks their folders. Each appears at once: whole, durable, and writable by the broker.
func (t *Topic) place(ctx context.Context, partitions []int32) error {
	if err := t.awaitDeleted(ctx, partitions); err != nil {
		return err
	}

	var logs []*Log
	for _, p := range partitions {
		if !t.waits(t.log(p).folder()) {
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
	for _, dir := range t.note.Get().Layout.Dirs {
		if err := syncPath(dir.Path); err != nil {
			return t.fail(err)
		}
	}
	return nil
}

// awaitDeleted waits until the broker has renamed the folders of the deleted topic, which it does after it stops listing it.
func (t *Topic) awaitDeleted(ctx context.Context, partitions []int32) error {
	var folders []string
	for _, dir := range t.note.Get().Layout.Dirs {
		for _, p := range partitions {
			folders = append(folders, segment.Folder(dir.Path, t.key.Name, p))
		}
	}
	gone := func() bool {
		folders = slices.DeleteFunc(folders, func(folder string) bool { return missing(folder) || t.waits(folder) })
		return len(folders) == 0
	}
	if poll(ctx, renameWait, gone) {
		return nil
	}

	if err := t.area.barrier(ctx); err != nil || gone() {
		return err
	}
	if exists(t.tag(folders[0])) {
		return errors.New("the broker has executed an earlier request to create the topic")
	}
	return failure("%s is still there after its topic was deleted: see the broker's log", folders[0])
}

// assemble makes the logs' work folders. It writes all files before it syncs any, so that they share the journal's commits.
func (t *Topic) assemble(logs []*Log) error {
	var paths []string
	for _, l := range logs {
		err := l.do(func() error {
			made, err := l.assemble()
			paths = append(paths, made...)
			return err
		})
		if err != nil {
			return err
		}
	}
	return inParallel(t.area, paths, syncPath)
}

// assemble returns the paths that it has made.
func (l *Log) assemble() ([]string, error) {
	if err := l.recover(); err != nil {
		return nil, err
	}
	if l.bounds() != l.topic.note.Get().Logs[l.partition] {
		return nil, ErrLost
	}

	folder := l.workFolder()
	if err := errors.Join(os.RemoveAll(folder), os.Mkdir(folder, 0o700)); err != nil {
		return nil, err
	}
	l.topic.hit(failpoint.SegmentsFolderMade)

	paths := []string{folder, l.topic.tag(folder)}
	var b *segment.Builder
	for i, s := range l.segments {
		var err error
		if b, err = l.rebuildWhole(s, b); err != nil {
			return nil, err
		}

		next := s.End
		if i+1 < len(l.segments) {
			next = l.segments[i+1].Base
		}
		made, err := l.export(s, b.Files(next))
		if err != nil {
			return nil, err
		}
		paths = append(paths, made...)
	}
	return paths, errors.Join(l.dir.Access.writeFile(l.topic.tag(folder), nil), l.dir.Access.grantPath(folder))
}

// export puts a segment into the work folder. The staged file stays, so a folder that becomes a stray costs no new copy.
func (l *Log) export(s staged, files map[string][]byte) (paths []string, err error) {
	log := filepath.Join(l.workFolder(), segment.FileName(s.Base, segment.LogSuffix))
	if err := os.Link(l.path(s), log); err != nil {
		return nil, err
	}

	if s.Size == 0 && len(l.segments) > 1 {
		// Kafka takes an empty segment's modification time for its highest timestamp. A lookup of any earlier time would end
		// there without a result, and retention would stop there.
		beforeAll := time.Unix(-1, 0)
		if err := os.Chtimes(log, beforeAll, beforeAll); err != nil {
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

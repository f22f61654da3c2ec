package stagingtest

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"lockstep/internal/broker"
	"lockstep/internal/segment"
	"lockstep/kafkawire"
)

// Log is what a partition's folder held when the broker opened it.
type Log struct {
	Folder             string
	Start, End, Stable int64
	Batches            []kafkawire.Batch
}

// OpenLogs creates or extends a topic, with the segments that lie in its folders. It returns the logs of all partitions.
func (b *Broker) OpenLogs(info broker.TopicInfo) []Log {
	b.mu.Lock()
	defer b.mu.Unlock()

	t := cmp.Or(b.topics[info.Name], &topic{})
	t.info, b.topics[info.Name] = info, t
	for p := int32(len(t.logs)); p < info.Partitions; p++ {
		name := segment.Folder("", info.Name, p)
		folder := filepath.Join(cmp.Or(b.preferred[name], b.Dirs[b.opened%len(b.Dirs)]), name)
		delete(b.preferred, name)
		b.opened++

		metadata := "version: 0\ntopic_id: " + base64.RawURLEncoding.EncodeToString(info.UUID[:])
		b.check(os.MkdirAll(folder, 0o755))
		b.check(os.WriteFile(filepath.Join(folder, segment.PartitionMetadata), []byte(metadata), 0o644))
		t.logs = append(t.logs, b.read(folder))
	}
	return slices.Clone(t.logs)
}

func (b *Broker) read(folder string) Log {
	entries, err := os.ReadDir(folder)
	b.check(err)

	l := Log{Folder: folder}
	var builder *segment.Builder
	for _, e := range entries {
		base, err := strconv.ParseInt(strings.TrimSuffix(e.Name(), segment.LogSuffix), 10, 64)
		if err != nil {
			continue
		}
		if builder == nil {
			l.Start, builder = base, segment.NewBuilder(base, segment.Limits{})
		} else {
			builder = builder.Next(base)
		}

		raw, err := os.ReadFile(filepath.Join(folder, e.Name()))
		for err == nil && len(raw) > 0 {
			var batch kafkawire.Batch
			if batch, raw, err = kafkawire.ParseBatch(raw); err == nil {
				l.Batches = append(l.Batches, batch)
				err = builder.Add(batch[:kafkawire.BatchHeaderLen], batch[kafkawire.BatchHeaderLen:])
			}
		}
		b.check(err)
		l.End, l.Stable = builder.End, builder.StableOffset()
	}
	return l
}

// DeleteLogs deletes a topic and its folders.
func (b *Broker) DeleteLogs(name string) {
	for _, l := range b.Logs(name) {
		b.check(os.RemoveAll(l.Folder))
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.topics, name)
}

// Restart makes strays of the folders that belong to no topic.
func (b *Broker) Restart() {
	b.mu.Lock()
	defer b.mu.Unlock()

	clear(b.preferred)
	for _, dir := range b.Dirs {
		entries, err := os.ReadDir(dir)
		b.check(err)

		for _, e := range entries {
			folder := filepath.Join(dir, e.Name())
			_, err := segment.TopicID(folder)
			if e.IsDir() && err != nil && !strings.HasSuffix(folder, segment.StraySuffix) {
				stray := e.Name()[:min(len(e.Name()), 200)] + "." + rand.Text() + segment.StraySuffix
				b.check(os.Rename(folder, filepath.Join(dir, stray)))
			}
		}
	}
}

// Leftovers returns the paths in the log directories that are not the broker's own.
func (b *Broker) Leftovers() (paths []string) {
	for _, dir := range b.Dirs {
		b.check(filepath.WalkDir(dir, func(path string, e os.DirEntry, err error) error {
			if err == nil && (strings.Contains(e.Name(), "lockstep-staged-") || strings.HasSuffix(path, segment.StraySuffix)) {
				paths = append(paths, path)
			}
			return nil // a folder may be deleted meanwhile
		}))
	}
	return paths
}

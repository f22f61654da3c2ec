package apply

import (
	"context"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"lockstep/internal/broker"
)

const (
	// findAgain is the pause after a search that found no log directories. The broker may have
	// had no topic to recognise them by.
	findAgain = 30 * time.Second
	// findLimit bounds a search.
	findLimit = 10 * time.Second
	// findAmong is how many topics a search tries.
	findAmong = 8
)

// findLogDirs returns the log directories of a broker on this machine, nil if it does not find
// them. The broker names its directories, and findLogDirs checks that they hold the broker's
// topics: in a container the same paths may be other directories.
func (a *Applier) findLogDirs(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, findLimit)
	defer cancel()
	for _, t := range a.topics.Newest(findAmong) {
		b, _ := a.topics.Binding(t.ID)
		info, err := a.cfg.Broker.Topic(ctx, b.Name)
		if err != nil || info.UUID != b.UUID {
			continue
		}
		dirs, err := a.cfg.Broker.LogDirs(ctx, b.Name, info.Partitions)
		if err != nil {
			a.log.Debug("the broker does not say where its log directories are", "topic-id", t.ID, "error", err)
			return nil
		}
		var paths []string
		here := false
		for _, d := range dirs {
			paths = append(paths, d.Path)
			for _, p := range d.Partitions {
				here = here || topicAt(filepath.Join(d.Path, fmt.Sprintf("%s-%d", b.Name, p))) == b.UUID
			}
		}
		if here {
			return paths
		}
	}
	return nil
}

// topicAt returns the topic id in a partition's directory, zero if that cannot be read.
func topicAt(dir string) (uuid [16]byte) {
	raw, err := os.ReadFile(filepath.Join(dir, "partition.metadata"))
	if err != nil {
		return uuid
	}
	for line := range strings.Lines(string(raw)) {
		if text, ok := strings.CutPrefix(strings.TrimSpace(line), "topic_id:"); ok {
			if id, err := base64.RawURLEncoding.DecodeString(strings.TrimSpace(text)); err == nil && len(id) == len(uuid) {
				return [16]byte(id)
			}
		}
	}
	return uuid
}

// TrustAfter returns the default age after which an acknowledged batch counts as durable: a
// minute, or longer if the kernel keeps written data in memory for longer. The kernel's
// settings say when it begins to write, not how long that takes.
func TrustAfter() time.Duration { return max(defaultTrustAfter, KernelWriteBack()*3/2) }

// KernelWriteBack returns how long Linux keeps written data in memory before it begins to write
// it to disk, 0 on other systems.
func KernelWriteBack() time.Duration {
	return kernelTime("dirty_expire_centisecs") + kernelTime("dirty_writeback_centisecs")
}

// kernelTime returns a setting of Linux, 0 on other systems.
func kernelTime(name string) time.Duration {
	raw, err := os.ReadFile("/proc/sys/vm/" + name)
	if err != nil {
		return 0
	}
	n, err := strconv.ParseInt(strings.TrimSpace(string(raw)), 10, 32)
	if err != nil {
		return 0
	}
	return time.Duration(n) * 10 * time.Millisecond
}

// HasLogDirs reports whether a broker's log directories seem to be on this machine. It works
// before the broker has a topic of Lockstep's.
func HasLogDirs(ctx context.Context, b interface {
	LogDirs(ctx context.Context, topic string, partitions int32) ([]broker.LogDir, error)
}) bool {
	dirs, err := b.LogDirs(ctx, "", 0)
	if err != nil || len(dirs) == 0 {
		return false
	}
	for _, d := range dirs {
		if _, err := os.Stat(filepath.Join(d.Path, "meta.properties")); err != nil {
			return false
		}
	}
	return true
}

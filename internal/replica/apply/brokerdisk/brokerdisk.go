// Package brokerdisk makes the local broker's writes durable.
//
// Kafka acknowledges a batch while it is still in the page cache, and a Raft entry may be trimmed only when its batches are on
// disk. This package finds the broker's log directories on this machine, using the topic ids in them, and flushes their file
// systems. For a broker whose directories cannot be reached, it derives from the kernel's write-back settings how old a write
// must be to count as durable.
package brokerdisk

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/prometheus/procfs"

	"lockstep/internal/broker"
	"lockstep/internal/segment"
)

// PathsHere returns the paths of a broker's log directories if one of them holds the topic on this
// machine, or else nil.
func PathsHere(dirs []broker.LogDir, topic string, uuid [16]byte) (paths []string) {
	here := false
	for _, d := range dirs {
		paths = append(paths, d.Path)
		for _, p := range d.Partitions {
			here = here || isPartition(partitionDir(d.Path, topic, p), uuid)
		}
	}
	if !here {
		return nil
	}
	return paths
}

func partitionDir(logDir, topic string, partition int32) string {
	return filepath.Join(logDir, fmt.Sprintf("%s-%d", topic, partition))
}

// isPartition reports whether a directory exists and has the topic's id, which is zero before Kafka 2.8.
func isPartition(dir string, uuid [16]byte) bool {
	_, err := os.Stat(dir)
	return err == nil && topicAt(dir) == uuid
}

// topicAt returns the topic id in a partition's directory, zero if that cannot be read.
func topicAt(dir string) [16]byte {
	uuid, _ := segment.TopicID(dir)
	return uuid
}

// TrustAfter returns the default age after which an acknowledged batch counts as durable: a minute, or longer if the kernel
// keeps written data in memory for longer. The factor 3/2 allows time for the write-back itself.
func TrustAfter() time.Duration { return max(time.Minute, KernelWriteBack()*3/2) }

// KernelWriteBack returns how long Linux keeps written data in memory before it begins to write
// it to disk, 0 on other systems.
func KernelWriteBack() time.Duration {
	return kernelTime("dirty_expire_centisecs") + kernelTime("dirty_writeback_centisecs")
}

// kernelTime returns a setting of Linux, 0 on other systems.
func kernelTime(name string) time.Duration {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return 0
	}
	centiseconds, err := proc.SysctlInts("vm." + name)
	if err != nil || len(centiseconds) != 1 {
		return 0
	}
	return time.Duration(centiseconds[0]) * 10 * time.Millisecond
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

package brokerdisk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"lockstep/internal/broker"
)

// Foreign reports whether the configured directories are known not to belong to the broker, which reports the topic's partitions
// in dirs. A container may see the directories under other paths, so their contents decide. A directory that cannot be read, or
// does not have Kafka's layout, proves nothing.
func Foreign(configured []string, dirs []broker.LogDir, topic string, uuid [16]byte) bool {
	for _, d := range dirs {
		for _, p := range d.Partitions {
			elsewhere := uuid != [16]byte{} && isPartition(partitionDir(d.Path, topic, p), uuid) && !within(d.Path, configured)
			if elsewhere || !slices.ContainsFunc(configured, func(dir string) bool { return !knownAbsent(dir, topic, p, uuid) }) {
				return true
			}
		}
	}
	return false
}

// within reports whether a directory is, or lies below, one of others, following symlinks. It returns true on any error.
func within(dir string, others []string) bool {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return true
	}
	for ; ; dir = filepath.Dir(dir) {
		for _, other := range others {
			a, errA := os.Stat(dir)
			b, errB := os.Stat(other)
			if errA != nil || errB != nil || os.SameFile(a, b) {
				return true
			}
		}
		if dir == filepath.Dir(dir) {
			return false
		}
	}
}

// knownAbsent reports whether logDir is a log directory of Kafka that is known not to have a partition.
func knownAbsent(logDir, topic string, partition int32, uuid [16]byte) bool {
	if _, err := os.Stat(filepath.Join(logDir, "meta.properties")); err != nil {
		return false
	}
	dir := partitionDir(logDir, topic, partition)
	files, err := os.ReadDir(dir)
	if err != nil || uuid == [16]byte{} {
		return errors.Is(err, fs.ErrNotExist)
	}
	if has := topicAt(dir); has != [16]byte{} {
		return has != uuid
	}
	// Kafka writes the id a moment after the directory, but before the first record.
	_, err = os.Stat(filepath.Join(dir, "partition.metadata"))
	return errors.Is(err, fs.ErrNotExist) && slices.ContainsFunc(files, func(f fs.DirEntry) bool {
		info, err := f.Info()
		return err == nil && filepath.Ext(f.Name()) == ".log" && info.Size() > 0
	})
}

package segment

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// The suffixes of the files in a partition's folder.
const (
	LogSuffix       = ".log"
	IndexSuffix     = ".index"
	TimeIndexSuffix = ".timeindex"
	TxnIndexSuffix  = ".txnindex"
	SnapshotSuffix  = ".snapshot"
	SwapSuffix      = ".swap" // such a file replaces other segments at the broker's next start
)

// The files that only the broker writes.
const (
	MetaProperties    = "meta.properties"    // in a log directory
	LockFile          = ".lock"              // in a log directory
	PartitionMetadata = "partition.metadata" // in a partition's folder
)

// StraySuffix is appended by a starting broker to the folder name of a partition that it does not know.
const StraySuffix = "-stray"

// FileName returns the name of a segment's file, or of the producer snapshot at an offset.
func FileName(offset int64, suffix string) string { return fmt.Sprintf("%020d%s", offset, suffix) }

// BaseOffset returns the base offset of a segment, which is in the name of its .log file.
func BaseOffset(path string) (int64, error) {
	return strconv.ParseInt(strings.TrimSuffix(filepath.Base(path), LogSuffix), 10, 64)
}

// Folder returns the path of a partition's folder.
func Folder(logDir, topic string, partition int32) string {
	return filepath.Join(logDir, fmt.Sprintf("%s-%d", topic, partition))
}

// LogDirsAt returns the given paths, and any log directories directly below them, because broker.log_dirs may name a parent volume.
func LogDirsAt(paths []string) (dirs []string) {
	isLogDir := func(path string) bool {
		_, err := os.Lstat(filepath.Join(path, MetaProperties))
		return err == nil
	}

	for _, path := range paths {
		dirs = append(dirs, path)
		if isLogDir(path) {
			continue
		}

		entries, _ := os.ReadDir(path) // the caller reads path too, and gets the same error
		for _, e := range entries {
			if subdir := filepath.Join(path, e.Name()); isLogDir(subdir) {
				dirs = append(dirs, subdir)
			}
		}
	}
	return dirs
}

// CanChooseLogDir reports whether a broker accepts AlterReplicaLogDirs for a partition. The broker requires that the folder's
// name is short enough for the suffix of a future replica.
func CanChooseLogDir(topic string, partition int32) bool {
	const (
		maxNameLen = 255
		uniqueLen  = 32
	)
	return len(Folder("", topic, partition))+len(".")+uniqueLen+len("-future") <= maxNameLen
}

// SkippedFolder returns the path of a folder that a starting broker ignores, whatever its contents and permissions. Kafka refuses
// to start if a folder is not named like a partition, and loads every folder except those of the metadata topic
// (LogManager.loadLogs). Partition 0 is avoided, because it is the real metadata log. label must not contain a dot.
func SkippedFolder(logDir, label string, n int32) string {
	return Folder(logDir, "__cluster_metadata", n+1) + "." + label + StraySuffix
}

// TopicID reads the topic id from a partition's folder. A broker writes the id shortly after it has opened the log.
func TopicID(folder string) ([16]byte, error) {
	raw, err := os.ReadFile(filepath.Join(folder, PartitionMetadata))
	return parseTopicID(string(raw)), err
}

// parseTopicID returns zero if the text has no id.
func parseTopicID(text string) [16]byte {
	for line := range strings.Lines(text) {
		value, ok := strings.CutPrefix(strings.TrimSpace(line), "topic_id:")
		id, err := base64.RawURLEncoding.DecodeString(strings.TrimSpace(value))
		if ok && err == nil && len(id) == 16 {
			return [16]byte(id)
		}
	}
	return [16]byte{}
}

package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/coalesce"
)

// LogDir is one of the broker's log directories.
type LogDir struct {
	Path       string          // as the broker sees it
	Partitions []int32         // of the topic that was asked for
	Bytes      map[int32]int64 // of each of them
}

// LogDirs returns the broker's log directories and which partitions of a topic each holds.
func (a *Admin) LogDirs(ctx context.Context, topic string, partitions int32) ([]LogDir, error) {
	dirs, err := a.logDirsOf(ctx, topic, partitions)
	if err != nil {
		return nil, err
	}
	var out []LogDir
	for _, d := range dirs {
		if d.err != nil {
			return nil, fmt.Errorf("list the broker's log directories: %s: %w", d.path, d.err)
		}
		dir := LogDir{Path: d.path, Bytes: make(map[int32]int64)}
		for _, p := range d.partitionsBelow(topic, partitions) {
			dir.Partitions = append(dir.Partitions, p.Partition)
			dir.Bytes[p.Partition] = p.Size
		}
		out = append(out, dir)
	}
	return out, nil
}

// LogSizes returns the bytes on disk of a topic's partitions, as far as the broker reports them.
func (a *Admin) LogSizes(ctx context.Context, topic string, partitions int32) (map[int32]int64, error) {
	dirs, err := a.logDirsOf(ctx, topic, partitions)
	if err != nil {
		return nil, err
	}
	sizes := make(map[int32]int64)
	for _, d := range dirs {
		for _, p := range d.partitionsBelow(topic, partitions) {
			if !p.IsFuture {
				sizes[p.Partition] = p.Size
			}
		}
	}
	return sizes, nil
}

func (a *Admin) logDirsOf(ctx context.Context, topic string, partitions int32) ([]describedLogDir, error) {
	item := topicPartitions{topic, allPartitions(partitions)}
	return a.topicReads.logDirs.ask(ctx, item, coalesce.Traits{Weight: item.weight()})
}

type logDirPartition = kmsg.DescribeLogDirsResponseDirTopicPartition

// describedLogDir is one directory of a response to DescribeLogDirs.
type describedLogDir struct {
	path   string
	err    error
	topics map[string][]logDirPartition
}

// partitionsBelow leaves out the partitions that only another caller has asked for.
func (d describedLogDir) partitionsBelow(topic string, count int32) []logDirPartition {
	return slices.DeleteFunc(slices.Clone(d.topics[topic]), func(p logDirPartition) bool { return p.Partition >= count })
}

func requestLogDirs(ctx context.Context, to kmsg.Requestor, items []topicPartitions) ([]describedLogDir, error) {
	var topics []kmsg.DescribeLogDirsRequestTopic
	for topic, partitions := range partitionsByTopic(items) {
		topics = append(topics, kmsg.DescribeLogDirsRequestTopic{Topic: topic, Partitions: partitions})
	}

	dirs, err := describeLogDirs(ctx, to, topics)
	described := make([]describedLogDir, len(dirs))
	for i, d := range dirs {
		described[i] = describedLogDir{path: d.Dir, err: codeError(d.ErrorCode, nil), topics: make(map[string][]logDirPartition)}
		for _, t := range d.Topics {
			described[i].topics[t.Topic] = append(described[i].topics[t.Topic], t.Partitions...)
		}
	}
	return described, err
}

// PartitionSizes is LogSizes for all topics.
func (a *Admin) PartitionSizes(ctx context.Context) (map[string]map[int32]int64, error) {
	dirs, err := describeLogDirs(ctx, a.logs.caller, nil)
	if err == nil && len(dirs) == 0 {
		return nil, errors.New("the broker lists no log directory: the node's principal needs Describe on the cluster")
	}
	return partitionSizes(dirs), err
}

func partitionSizes(dirs []kmsg.DescribeLogDirsResponseDir) map[string]map[int32]int64 {
	sizes := make(map[string]map[int32]int64)
	for _, d := range dirs {
		for _, t := range d.Topics {
			if sizes[t.Topic] == nil {
				sizes[t.Topic] = make(map[int32]int64, len(t.Partitions))
			}

			for _, p := range t.Partitions {
				if !p.IsFuture {
					sizes[t.Topic][p.Partition] = p.Size
				}
			}
		}
	}
	return sizes
}

// Disk is the file system of a log directory.
type Disk struct{ Free, Total int64 }

// TellsDisks reports whether a broker reports disk sizes (KIP-827). Each of apis is {key, min version, max version}.
func TellsDisks(apis [][3]int16) bool {
	return slices.ContainsFunc(apis, func(a [3]int16) bool { return a[0] == int16(kmsg.DescribeLogDirs) && a[2] >= 4 })
}

// Disks returns the free and total bytes of each log directory for which the broker reports them.
func (a *Admin) Disks(ctx context.Context) (all []Disk, err error) {
	dirs, err := describeLogDirs(ctx, a.caller, []kmsg.DescribeLogDirsRequestTopic{})
	for _, d := range dirs {
		if d.ErrorCode == 0 && d.TotalBytes > 0 && d.UsableBytes >= 0 {
			all = append(all, Disk{d.UsableBytes, d.TotalBytes})
		}
	}
	return all, err
}

// TopicSizes returns each topic's size in bytes on the broker's disks.
func (a *Admin) TopicSizes(ctx context.Context) (map[string]int64, error) {
	dirs, err := describeLogDirs(ctx, a.logs.caller, nil) // nil: all topics
	sizes := make(map[string]int64)
	for _, d := range dirs {
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				sizes[t.Topic] += max(0, p.Size)
			}
		}
	}
	return sizes, err
}

func describeLogDirs(ctx context.Context, to kmsg.Requestor, topics []kmsg.DescribeLogDirsRequestTopic) ([]kmsg.DescribeLogDirsResponseDir, error) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = topics
	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, fmt.Errorf("list the broker's log directories: %w", err)
	}
	return resp.Dirs, nil
}

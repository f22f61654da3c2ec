package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// LogDir is one of the broker's log directories.
type LogDir struct {
	Path       string          // as the broker sees it
	Partitions []int32         // of the topic that was asked for
	Bytes      map[int32]int64 // of each of them
}

// LogDirs returns the broker's log directories and which partitions of a topic each holds.
func (a *Admin) LogDirs(ctx context.Context, topic string, partitions int32) ([]LogDir, error) {
	dirs, err := a.describeLogDirs(ctx, []kmsg.DescribeLogDirsRequestTopic{{Topic: topic, Partitions: allPartitions(partitions)}})
	if err != nil {
		return nil, err
	}
	var out []LogDir
	for _, d := range dirs {
		if err := codeError(d.ErrorCode, nil); err != nil {
			return nil, fmt.Errorf("list the broker's log directories: %s: %w", d.Dir, err)
		}
		dir := LogDir{Path: d.Dir, Bytes: make(map[int32]int64)}
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				dir.Partitions = append(dir.Partitions, p.Partition)
				dir.Bytes[p.Partition] = p.Size
			}
		}
		out = append(out, dir)
	}
	return out, nil
}

// LogSizes returns the bytes on disk of a topic's partitions, as far as the broker reports them.
func (a *Admin) LogSizes(ctx context.Context, topic string, partitions int32) (map[int32]int64, error) {
	dirs, err := a.describeLogDirs(ctx, []kmsg.DescribeLogDirsRequestTopic{{Topic: topic, Partitions: allPartitions(partitions)}})
	return partitionSizes(dirs)[topic], err
}

// PartitionSizes is LogSizes for all topics.
func (a *Admin) PartitionSizes(ctx context.Context) (map[string]map[int32]int64, error) {
	dirs, err := a.describeLogDirs(ctx, nil)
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
	dirs, err := a.describeLogDirs(ctx, []kmsg.DescribeLogDirsRequestTopic{})
	for _, d := range dirs {
		if d.ErrorCode == 0 && d.TotalBytes > 0 && d.UsableBytes >= 0 {
			all = append(all, Disk{d.UsableBytes, d.TotalBytes})
		}
	}
	return all, err
}

// TopicSizes returns each topic's size in bytes on the broker's disks.
func (a *Admin) TopicSizes(ctx context.Context) (map[string]int64, error) {
	dirs, err := a.describeLogDirs(ctx, nil) // nil: all topics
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

func (a *Admin) describeLogDirs(ctx context.Context, topics []kmsg.DescribeLogDirsRequestTopic) ([]kmsg.DescribeLogDirsResponseDir, error) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.Topics = topics
	resp, err := req.RequestWith(ctx, a.caller)
	if err != nil {
		return nil, fmt.Errorf("list the broker's log directories: %w", err)
	}
	return resp.Dirs, nil
}

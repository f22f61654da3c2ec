package broker

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"
)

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

package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// LogSizes returns the bytes on disk of a topic's partitions, as far as the broker reports them.
func (a *Admin) LogSizes(ctx context.Context, topic string, partitions int32) (map[int32]int64, error) {
	dirs, err := a.describeLogDirs(ctx, []kmsg.DescribeLogDirsRequestTopic{{Topic: topic, Partitions: allPartitions(partitions)}})
	sizes := make(map[int32]int64)
	for _, d := range dirs {
		for _, t := range d.Topics {
			for _, p := range t.Partitions {
				if t.Topic == topic && !p.IsFuture {
					sizes[p.Partition] = p.Size
				}
			}
		}
	}
	return sizes, err
}

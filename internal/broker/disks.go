package broker

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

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

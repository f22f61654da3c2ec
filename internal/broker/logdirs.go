package broker

import (
	"context"
	"fmt"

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
	req := kmsg.NewPtrDescribeLogDirsRequest()
	t := kmsg.NewDescribeLogDirsRequestTopic()
	t.Topic, t.Partitions = topic, allPartitions(partitions)
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(ctx, a.caller)
	if err != nil {
		return nil, fmt.Errorf("list the broker's log directories: %w", err)
	}
	var out []LogDir
	for _, d := range resp.Dirs {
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

package broker

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// GroupOffset is the offset that a consumer group has committed to the broker for one
// partition.
type GroupOffset struct {
	Group     string
	Partition int32
	Offset    int64
	Metadata  string
}

// TopicOffsets returns what all consumer groups have committed to the broker for the first
// partitions of a topic. It leaves out groups that the broker forgets in the meantime.
func (a *Admin) TopicOffsets(ctx context.Context, topic string, partitions int32) ([]GroupOffset, error) {
	groups, err := a.listGroups(ctx)
	if err != nil {
		return nil, err
	}
	var out []GroupOffset
	for _, g := range groups {
		var offsets []GroupOffset
		err := await(ctx, func() (done bool, err error) { // the broker may still be loading the group
			offsets, err = a.groupOffsets(ctx, g.Group, topic, partitions)
			return err == nil, err
		})
		if hasCode(err, kerr.GroupIDNotFound) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("read what consumer group %s has committed: %w", g.Group, err)
		}
		out = append(out, offsets...)
	}
	return out, nil
}

func (a *Admin) groupOffsets(ctx context.Context, group, topic string, partitions int32) ([]GroupOffset, error) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group = group
	t := kmsg.NewOffsetFetchRequestTopic()
	t.Topic, t.Partitions = topic, allPartitions(partitions)
	req.Topics = append(req.Topics, t)
	resp, err := req.RequestWith(ctx, a.caller)
	if err == nil {
		err = codeError(resp.ErrorCode, nil)
	}
	if err != nil {
		return nil, err
	}
	var out []GroupOffset
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := codeError(p.ErrorCode, nil); err != nil {
				return nil, err
			}
			if p.Offset < 0 || t.Topic != topic {
				continue // the group has committed nothing
			}
			o := GroupOffset{Group: group, Partition: p.Partition, Offset: p.Offset}
			if p.Metadata != nil {
				o.Metadata = *p.Metadata
			}
			out = append(out, o)
		}
	}
	return out, nil
}

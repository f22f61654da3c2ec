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
	Share     bool // Offset is a share group's start offset

	Again   int64 // share groups: up to this many records from Offset on may be acknowledged already
	Guessed bool  // share groups: the start offset is unknown, so undelivered records may lie below Offset
}

// TopicOffsets returns what all consumer groups have committed to the broker for partitions [0, partitions) of a topic. It
// leaves out groups that the broker forgets in the meantime.
func (a *Admin) TopicOffsets(ctx context.Context, topic string, partitions int32) ([]GroupOffset, error) {
	all, err := a.committed(ctx, []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: allPartitions(partitions)}})
	return all[topic], err
}

// AllOffsets is TopicOffsets for all topics, by name.
func (a *Admin) AllOffsets(ctx context.Context) (map[string][]GroupOffset, error) {
	return a.committed(ctx, nil)
}

func (a *Admin) committed(ctx context.Context, topics []kmsg.OffsetFetchRequestTopic) (map[string][]GroupOffset, error) {
	if err := a.awaitGroups(ctx); err != nil {
		return nil, err
	}
	groups, err := a.listGroups(ctx)
	if err != nil {
		return nil, err
	}
	all := make(map[string][]GroupOffset)
	for _, g := range groups {
		offsets, err := a.offsetsOf(ctx, g.Group, g.ProtocolType, topics)
		if err != nil {
			return nil, err
		}
		for topic, some := range offsets {
			all[topic] = append(all[topic], some...)
		}
	}
	return all, nil
}

// GroupOffsets returns what one group has committed, by topic. protocol is its type, as GroupProtocols returns it.
func (a *Admin) GroupOffsets(ctx context.Context, group, protocol string) (map[string][]GroupOffset, error) {
	return a.offsetsOf(ctx, group, protocol, nil)
}

// GroupOffsetsIn is GroupOffsets for some partitions, of which there must be at least one. A share group's result may have other
// partitions of their topics too.
func (a *Admin) GroupOffsetsIn(ctx context.Context, group, protocol string, partitions []TopicOffset) (map[string][]GroupOffset, error) {
	byTopic := make(map[string][]int32)
	for _, p := range partitions {
		byTopic[p.Topic] = append(byTopic[p.Topic], p.Partition)
	}
	var topics []kmsg.OffsetFetchRequestTopic
	for topic, some := range byTopic {
		topics = append(topics, kmsg.OffsetFetchRequestTopic{Topic: topic, Partitions: some})
	}
	return a.offsetsOf(ctx, group, protocol, topics)
}

func (a *Admin) offsetsOf(ctx context.Context, group, protocol string, topics []kmsg.OffsetFetchRequestTopic) (offsets map[string][]GroupOffset, err error) {
	err = await(ctx, func() (done bool, err error) { // the broker may still be loading the group
		if protocol == ShareProtocol {
			offsets, err = a.shareOffsets(ctx, group, topics)
		} else {
			offsets, err = a.groupOffsets(ctx, group, topics)
		}
		return err == nil, err
	})
	if err != nil && !HasCode(err, kerr.GroupIDNotFound) {
		return nil, fmt.Errorf("read what consumer group %.100q has committed: %w", group, err)
	}
	return offsets, nil
}

func (a *Admin) groupOffsets(ctx context.Context, group string, topics []kmsg.OffsetFetchRequestTopic) (map[string][]GroupOffset, error) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group = group
	req.Topics = topics
	resp, err := req.RequestWith(ctx, a.caller)
	if err == nil {
		err = codeError(resp.ErrorCode, nil)
	}
	if err == nil && topics == nil && req.Version < 2 {
		err = fmt.Errorf("%w: OffsetFetch for all topics", ErrUnsupported)
	}
	if err != nil {
		return nil, err
	}
	out := make(map[string][]GroupOffset)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := codeError(p.ErrorCode, nil); err != nil {
				return nil, err
			}
			if p.Offset < 0 {
				continue // the group has committed nothing
			}
			o := GroupOffset{Group: group, Partition: p.Partition, Offset: p.Offset}
			if p.Metadata != nil {
				o.Metadata = *p.Metadata
			}
			out[t.Topic] = append(out[t.Topic], o)
		}
	}
	return out, nil
}

package broker

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/coalesce"
	"lockstep/kafkawire"
)

// TopicInfo is a topic as the broker has it.
type TopicInfo struct {
	Name string
	// UUID is the broker's own topic id. It is zero if the broker has no topic ids.
	UUID       [16]byte
	Partitions int32
	// Internal marks Kafka's own topics, such as __consumer_offsets, and Lockstep's scratch topics for testing the broker.
	Internal bool
	// Ready is true when every partition has a leader.
	Ready bool
	// Epochs are the partitions' leader epochs, -1 if the broker reports none.
	Epochs []int32

	hasOffsets bool // a log end offset is above 0; only awaitWritable sets it
}

// Topic describes one topic, or returns ErrNoTopic. It asks the broker not to create
// the topic.
func (a *Admin) Topic(ctx context.Context, name string) (TopicInfo, error) {
	described, err := a.topicReads.metadata.ask(ctx, name, coalesce.Traits{Weight: 1})
	return described.info(name, err)
}

// coordinatorTopic is Topic for the log of a coordinator. That concerns the broker as a whole, so it does not wait for other topics.
func (a *Admin) coordinatorTopic(ctx context.Context, name string) (TopicInfo, error) {
	described, err := requestTopics(ctx, a.caller, []string{name})
	return described.info(name, err)
}

// describedTopics is a response to Metadata, by topic name.
type describedTopics map[string]*kmsg.MetadataResponseTopic

// info returns one topic of the response. err is the error of the request.
func (d describedTopics) info(name string, err error) (TopicInfo, error) {
	t := d[name]
	switch {
	case err != nil:
	case t == nil:
		err = ErrNoTopic
	default:
		err = codeError(t.ErrorCode, nil)
	}
	if err != nil {
		return TopicInfo{}, fmt.Errorf("describe topic %s: %w", name, err)
	}
	return topicInfo(t), nil
}

func requestTopics(ctx context.Context, to kmsg.Requestor, names []string) (describedTopics, error) {
	var topics []kmsg.MetadataRequestTopic
	for _, name := range distinct(names) {
		topics = append(topics, kmsg.MetadataRequestTopic{Topic: &name})
	}

	resp, err := requestMetadata(ctx, to, topics)
	if err != nil {
		return nil, err
	}
	described := make(describedTopics, len(resp.Topics))
	for i := range resp.Topics {
		if t := &resp.Topics[i]; t.Topic != nil {
			described[*t.Topic] = t
		}
	}
	return described, nil
}

// Topics describes all topics of the broker, internal ones included.
func (a *Admin) Topics(ctx context.Context) ([]TopicInfo, error) {
	resp, err := requestMetadata(ctx, a.logs.caller, nil) // nil: all topics
	if err != nil {
		return nil, fmt.Errorf("list topics: %w", err)
	}
	infos := make([]TopicInfo, 0, len(resp.Topics))
	for i := range resp.Topics {
		t := &resp.Topics[i]
		if t.Topic == nil {
			continue
		}
		if err := codeError(t.ErrorCode, nil); err != nil {
			return nil, fmt.Errorf("list topics: %s: %w", *t.Topic, err)
		}
		infos = append(infos, topicInfo(t))
	}
	return infos, nil
}

// UserTopicNames returns the names of the broker's topics that are not internal.
func (a *Admin) UserTopicNames(ctx context.Context) (names []string, err error) {
	topics, err := a.Topics(ctx)
	for _, t := range topics {
		if !t.Internal {
			names = append(names, t.Name)
		}
	}
	return names, err
}

func requestMetadata(ctx context.Context, to kmsg.Requestor, topics []kmsg.MetadataRequestTopic) (*kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = topics
	req.AllowAutoTopicCreation = false
	return req.RequestWith(ctx, to)
}

func topicInfo(t *kmsg.MetadataResponseTopic) TopicInfo {
	info := TopicInfo{
		Name:       *t.Topic,
		UUID:       t.TopicID,
		Partitions: int32(len(t.Partitions)),
		Internal:   t.IsInternal || kafkawire.IsScratchTopic(*t.Topic),
		Ready:      len(t.Partitions) > 0,
		Epochs:     make([]int32, len(t.Partitions)),
	}
	for _, p := range t.Partitions {
		info.Ready = info.Ready && p.ErrorCode == 0 && p.Leader >= 0
		if p.Partition >= 0 && p.Partition < info.Partitions {
			info.Epochs[p.Partition] = max(p.LeaderEpoch, -1)
		}
	}
	return info
}

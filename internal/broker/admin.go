package broker

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// adminTimeout is how long the broker may take for a change of a topic.
const adminTimeout = 15 * time.Second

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

// Admin administers the local broker. Safe for use by many goroutines.
type Admin struct {
	cfg     Config
	caller  *caller
	changes topicChanges

	keptOffsets    keptOffsets
	coordinatorLog coordinatorLog
	// permissive caches the permissive settings (topicconfig.go) under this broker's config names; nil until they are known.
	permissive atomic.Pointer[[]setting]
	// producerExpiry is a time.Duration; 0: unknown.
	producerExpiry atomic.Int64
}

// NewAdmin returns an Admin. The first call connects.
func NewAdmin(cfg Config) *Admin {
	a := &Admin{cfg: cfg.WithDefaults()}
	a.caller, a.changes.caller = newCaller(&a.cfg), newCaller(&a.cfg)
	return a
}

// Close aborts the requests in progress and closes the connections. Idempotent.
func (a *Admin) Close() error {
	a.caller.close()
	a.changes.close()
	return nil
}

// ApiVersions asks the broker for its API versions over a new connection.
func (a *Admin) ApiVersions(ctx context.Context) ([]kmsg.ApiVersionsResponseApiKey, error) {
	resp, err := a.Offered(ctx)
	if err != nil {
		return nil, err
	}
	return resp.ApiKeys, nil
}

// Describe returns which Kafka release the broker resembles, or "unknown". It is a
// guess from the API versions, for people to read.
func (a *Admin) Describe(ctx context.Context) (string, error) {
	resp, err := a.Offered(ctx)
	if err != nil {
		return "", err
	}
	return describe(resp), nil
}

// Offered returns the broker's whole response to ApiVersions, with its features.
func (a *Admin) Offered(ctx context.Context) (*kmsg.ApiVersionsResponse, error) {
	resp, err := apiVersionsRequest(0).RequestWith(ctx, once{a.caller})
	if err == nil {
		err = codeError(resp.ErrorCode, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("ask for API versions: %w", err)
	}
	return resp, nil
}

// Topic describes one topic, or returns ErrNoTopic. It asks the broker not to create
// the topic.
func (a *Admin) Topic(ctx context.Context, name string) (TopicInfo, error) {
	resp, err := a.metadata(ctx, []kmsg.MetadataRequestTopic{{Topic: &name}})
	if err != nil {
		return TopicInfo{}, fmt.Errorf("describe topic %s: %w", name, err)
	}
	for i := range resp.Topics {
		if t := &resp.Topics[i]; t.Topic != nil && *t.Topic == name {
			if err := codeError(t.ErrorCode, nil); err != nil {
				return TopicInfo{}, fmt.Errorf("describe topic %s: %w", name, err)
			}
			return topicInfo(t), nil
		}
	}
	return TopicInfo{}, fmt.Errorf("describe topic %s: %w", name, ErrNoTopic)
}

// Topics describes all topics of the broker, internal ones included.
func (a *Admin) Topics(ctx context.Context) ([]TopicInfo, error) {
	resp, err := a.metadata(ctx, nil) // nil: all topics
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

func (a *Admin) metadata(ctx context.Context, topics []kmsg.MetadataRequestTopic) (*kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics, req.AllowAutoTopicCreation = topics, false
	return req.RequestWith(ctx, a.caller)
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

// CreateTopic creates a topic with replication factor 1. The topic gets the
// permissive settings, with which a broker never refuses or rewrites a committed
// batch, and those of clientConfig that PassedOn allows. CreateTopic returns when the
// broker lists the topic and can append to every partition.
//
// If the broker does not know a setting, CreateTopic logs it and leaves it out. If the
// topic exists, the error is a *CodeError. After other errors it may exist, with fewer partitions.
func (a *Admin) CreateTopic(ctx context.Context, name string, partitions int32, clientConfig map[string]string) (TopicInfo, error) {
	if a.keptOffsets.has(name) {
		return TopicInfo{}, fmt.Errorf("create topic %s: %w", name, errKeptOffsets)
	}
	first, err := a.firstStep(ctx, partitions)
	if err != nil {
		return TopicInfo{}, fmt.Errorf("create topic %s: %w", name, err)
	}
	settings, err := a.withSettings(ctx, clientConfig, func(settings []setting) error {
		return a.createTopic(ctx, changeCreate, name, first, firstValues(settings))
	})
	if refusedConfig(err) {
		var accepted map[string]string
		if accepted, err = a.acceptedSettings(ctx, name, partitions, settings); err == nil {
			err = a.createTopic(ctx, changeCreate, name, first, accepted)
		}
	}
	if err != nil {
		return TopicInfo{}, fmt.Errorf("create topic %s: %w", name, err)
	}
	ctx, cancel := watch.WithGrace(ctx, checkGrace)
	defer cancel()
	info, err := a.awaitWritable(ctx, name, first)
	if err == nil && first < partitions {
		info, err = a.extendInSteps(ctx, name, first, partitions)
	}
	if err == nil {
		err = a.checkBeginsAtZero(ctx, info)
	}
	if err != nil {
		return TopicInfo{}, fmt.Errorf("create topic %s: %w", name, err)
	}
	return info, nil
}

func firstValues(settings []setting) map[string]string {
	values := make(map[string]string, len(settings))
	for _, s := range settings {
		values[s.name] = s.values[0]
	}
	return values
}

// refusedConfig reports whether the broker refused a setting rather than the topic.
func refusedConfig(err error) bool {
	return HasCode(err, kerr.InvalidConfig, kerr.InvalidRequest)
}

// acceptedSettings tests the settings one by one, with requests that only validate.
func (a *Admin) acceptedSettings(ctx context.Context, name string, partitions int32, settings []setting) (map[string]string, error) {
	accepted := make(map[string]string, len(settings))
	for _, s := range settings {
		switch value, err := a.acceptedValue(ctx, name, partitions, s); {
		case err == nil:
			accepted[s.name] = value
		case refusedConfig(err):
			a.cfg.Logger.Warn("broker refused a topic setting", "topic", name, "setting", s.name, "error", err)
		default:
			return nil, err
		}
	}
	return accepted, nil
}

// acceptedValue returns the first value of a setting that the broker accepts for a new topic.
func (a *Admin) acceptedValue(ctx context.Context, name string, partitions int32, s setting) (value string, err error) {
	for _, value = range s.values {
		err = a.createTopic(ctx, changeValidate, name, partitions, map[string]string{s.name: value})
		if !refusedConfig(err) {
			break
		}
	}
	return value, err
}

func (a *Admin) createTopic(ctx context.Context, kind changeKind, name string, partitions int32, config map[string]string) error {
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: 1}
	for k, v := range config {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: k, Value: &v})
	}
	return a.changes.do(ctx, kind, t)
}

// ExtendTopic raises the number of partitions to total. It returns when the broker can
// append to each. If the topic already has total partitions, nothing changes. If it has
// more, ExtendTopic returns an error.
func (a *Admin) ExtendTopic(ctx context.Context, name string, total int32) error {
	info, err := a.Topic(ctx, name)
	switch {
	case err != nil:
	case info.Partitions == total:
		_, err = a.awaitWritable(ctx, name, total)
	default:
		_, err = a.extendInSteps(ctx, name, info.Partitions, total)
	}
	if err != nil {
		return fmt.Errorf("extend topic %s to %d partitions: %w", name, total, err)
	}
	return nil
}

func (a *Admin) createPartitions(ctx context.Context, name string, total int32) error {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.TimeoutMillis = int32(adminTimeout / time.Millisecond)
	req.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: total}}
	resp, err := req.RequestWith(ctx, once{a.caller})
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		if t.Topic == name {
			return codeError(t.ErrorCode, t.ErrorMessage)
		}
	}
	return fmt.Errorf("%w: CreatePartitions without the topic", ErrMalformed)
}

// DeleteTopic deletes a topic and returns when the broker no longer lists it. A topic
// that does not exist is success.
func (a *Admin) DeleteTopic(ctx context.Context, name string) error {
	err := a.changes.do(ctx, changeDelete, kmsg.CreateTopicsRequestTopic{Topic: name})
	if err == nil {
		err = a.awaitGone(ctx, name)
	}
	if err != nil && !errors.Is(err, ErrNoTopic) {
		return fmt.Errorf("delete topic %s: %w", name, err)
	}
	return nil
}

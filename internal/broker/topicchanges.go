package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/coalesce"
	"lockstep/kafkawire"
)

// Kafka forwards one request at a time to its controller, and each waits for an fsync. All changes of topics go through one queue,
// so that the changes of one name keep their order.

// maxChangeRecords bounds the metadata records that one request causes. Kafka refuses a
// whole request above 10,000, and one topic must not be refused because of others.
const maxChangeRecords = 2000

// partitionWeight keeps a request below 1,000 new partitions. A broker with ZooKeeper responds only after it has opened their logs.
const partitionWeight = 2

// maxSharedValue is the longest config value that shares a request. Kafka closes the connection if a string exceeds 32,767 bytes,
// and a change is never sent twice, so the other topics of the request would fail too.
const maxSharedValue = 256

type changeKind uint8

const (
	changeValidate changeKind = iota
	changeCreate
	changeDelete
	changeExtend
	changeConfigure
)

// topicChange is one change of one topic.
type topicChange struct {
	kind       changeKind
	name       string
	partitions int32 // that it adds
	total      int32 // partitions after changeExtend
	config     map[string]*string
}

func (c topicChange) traits() coalesce.Traits {
	weight := 1 + partitionWeight*max(int(c.partitions), 0) + len(c.config)
	for name, value := range c.config {
		if len(name) > maxSharedValue || value != nil && len(*value) > maxSharedValue {
			weight = maxChangeRecords
		}
	}
	return coalesce.Traits{Kind: c.kind, Key: kafkawire.FoldTopicName(c.name), Weight: weight}
}

// changeResults has the broker's result for each topic of a request.
type changeResults map[string]error

// change returns the broker's response. If ctx ends first, the change may or may not be made.
func (a *Admin) change(ctx context.Context, c topicChange) error {
	results, err := a.changes.ask(ctx, c, c.traits())
	if err != nil {
		return err
	}
	result, listed := results[c.name]
	if !listed {
		return fmt.Errorf("%w: the topic is missing from the response", ErrMalformed)
	}
	return result
}

// requestChanges sends changes of one kind.
func requestChanges(ctx context.Context, to kmsg.Requestor, changes []topicChange) (changeResults, error) {
	switch changes[0].kind {
	case changeDelete:
		return requestDeletions(ctx, to, changes)
	case changeExtend:
		return requestPartitions(ctx, to, changes)
	case changeConfigure:
		return requestConfigChanges(ctx, to, changes)
	default:
		return requestCreations(ctx, to, changes)
	}
}

func requestCreations(ctx context.Context, to kmsg.Requestor, changes []topicChange) (changeResults, error) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = int32(adminTimeout / time.Millisecond)
	req.ValidateOnly = changes[0].kind == changeValidate
	for _, c := range changes {
		t := kmsg.CreateTopicsRequestTopic{Topic: c.name, NumPartitions: c.partitions, ReplicationFactor: 1}
		for name, value := range c.config {
			t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: value})
		}
		req.Topics = append(req.Topics, t)
	}

	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, err
	}
	results := make(changeResults, len(changes))
	for _, t := range resp.Topics {
		results[t.Topic] = codeError(t.ErrorCode, t.ErrorMessage)
	}
	return results, nil
}

func requestDeletions(ctx context.Context, to kmsg.Requestor, changes []topicChange) (changeResults, error) {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TimeoutMillis = int32(adminTimeout / time.Millisecond)
	for _, c := range changes {
		req.TopicNames = append(req.TopicNames, c.name)
	}

	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, err
	}
	results := make(changeResults, len(changes))
	for _, t := range resp.Topics {
		if t.Topic != nil {
			results[*t.Topic] = codeError(t.ErrorCode, t.ErrorMessage)
		}
	}
	return results, nil
}

func requestPartitions(ctx context.Context, to kmsg.Requestor, changes []topicChange) (changeResults, error) {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.TimeoutMillis = int32(adminTimeout / time.Millisecond)
	for _, c := range changes {
		req.Topics = append(req.Topics, kmsg.CreatePartitionsRequestTopic{Topic: c.name, Count: c.total})
	}

	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, err
	}
	results := make(changeResults, len(changes))
	for _, t := range resp.Topics {
		results[t.Topic] = codeError(t.ErrorCode, t.ErrorMessage)
	}
	return results, nil
}

func requestConfigChanges(ctx context.Context, to kmsg.Requestor, changes []topicChange) (changeResults, error) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	for _, c := range changes {
		req.Resources = append(req.Resources, alteredResource(kmsg.ConfigResourceTypeTopic, c.name, settingEdits(c.config)))
	}

	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, err
	}
	results := make(changeResults, len(changes))
	for _, r := range resp.Resources {
		results[r.ResourceName] = codeError(r.ErrorCode, r.ErrorMessage)
	}
	return results, nil
}

//go:build synctests

package slips

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// changedTopics is how many names the administrator uses. With so few, topics are soon deleted and created again.
const changedTopics = 4

// topicHistory is what the administrator has done. applications.mu guards it.
type topicHistory struct {
	created [2]map[[16]byte]string // the names of the topics that were created before the recovery and after it, by id
	deleted map[string]int         // by name, how many records had been made when the last request to delete it ended
}

func newTopicHistory() topicHistory {
	return topicHistory{created: [2]map[[16]byte]string{{}, {}}, deleted: make(map[string]int)}
}

// changeTopic creates, deletes, extends or configures a topic, and then writes to it. Most refusals are legitimate, because the
// choice does not look at the topic.
func (a *applications) changeTopic(choice uint64) {
	ctx, cancel := context.WithTimeout(a.writing, settleTime)
	defer cancel()
	client, closeClient := a.newClient(ctx)
	defer closeClient()

	rnd := rand.New(rand.NewPCG(choice, 0))
	name, timeout := fmt.Sprint("topic-", rnd.IntN(changedTopics)), int32(requestTimeoutMs)
	switch rnd.IntN(8) {
	case 0, 1:
		a.deleteTopic(ctx, client, name)
		return
	case 2:
		_, _ = (&kmsg.CreatePartitionsRequest{TimeoutMillis: timeout,
			Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: 3 + rnd.Int32N(3)}}}).RequestWith(ctx, client)
	case 3:
		_, _ = (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "max.message.bytes", Value: new(strconv.Itoa(10_000 + rnd.IntN(1000)))}},
		}}}).RequestWith(ctx, client)
	default:
		_ = a.createTopic(ctx, client, name, 1+rnd.Int32N(3))
	}
	_ = a.writeToTopics(ctx, client, name)
}

func (a *applications) createTopic(ctx context.Context, client *kgo.Client, name string, partitions int32) error {
	era := a.era()
	resp, err := (&kmsg.CreateTopicsRequest{TimeoutMillis: requestTimeoutMs,
		Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: partitions, ReplicationFactor: -1}}}).RequestWith(ctx, client)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.Topics[0].ErrorCode); err != nil || era != a.era() {
		return err
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	a.topics.created[era][resp.Topics[0].TopicID] = name
	return nil
}

func (a *applications) deleteTopic(ctx context.Context, client *kgo.Client, name string) {
	// Whatever the response is, the topic may be deleted.
	_, _ = (&kmsg.DeleteTopicsRequest{TimeoutMillis: requestTimeoutMs, TopicNames: []string{name},
		Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}}).RequestWith(ctx, client)

	a.mu.Lock()
	defer a.mu.Unlock()
	a.topics.deleted[name] = a.sent
}

// writeToTopics writes a record to every partition of one topic, or of all if no name is given.
func (a *applications) writeToTopics(ctx context.Context, client *kgo.Client, names ...string) error {
	era, req := a.era(), kmsg.NewPtrMetadataRequest()
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	listed, err := req.RequestWith(ctx, client)
	if err != nil {
		return err
	}

	var records []*kgo.Record
	for _, t := range listed.Topics {
		if !t.IsInternal {
			records = append(records, a.recordsFor(*t.Topic, int32(len(t.Partitions)))...)
		}
	}
	results := client.ProduceSync(ctx, records...)
	a.noteAcknowledged(era, results)

	for _, result := range results {
		if result.Err != nil {
			return fmt.Errorf("%s/%d takes no record: %w", result.Record.Topic, result.Record.Partition, result.Err)
		}
	}
	return nil
}

// writeToEveryPartition also creates a topic, so that each round has a new one in every Raft group.
func (a *applications) writeToEveryPartition() error {
	ctx, cancel := context.WithTimeout(a.reading, time.Minute)
	defer cancel()
	client, closeClient := a.newClient(ctx)
	defer closeClient()

	if err := a.createTopic(ctx, client, "last", int32(a.r.plan.Groups)); err != nil {
		return fmt.Errorf("create a topic: %w", err)
	}
	return a.writeToTopics(ctx, client)
}

// mayBeDeleted reports whether a client has ever asked for the deletion of a topic with that name.
func (a *applications) mayBeDeleted(topic string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.topics.deleted[topic] > 0
}

// deletedSince reports whether a deletion of a topic ended after a record for it was made.
func (a *applications) deletedSince(value, topic string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	number, err := strconv.Atoi(value)
	return err == nil && a.topics.deleted[topic] >= number
}

func (a *applications) reusedTopicID() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, name := range a.topics.created[1] {
		if former, used := a.topics.created[0][id]; used {
			return fmt.Sprintf("%s got the id %x after the recovery, which %s had got before it", name, id, former)
		}
	}
	return ""
}

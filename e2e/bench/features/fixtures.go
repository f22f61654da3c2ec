package features

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// widePartitions is the size of the topics that the rows of many partitions share.
const widePartitions = 1000

// topic is a topic that stays for the whole run, or its first partitions.
type topic struct {
	name       string
	id         [16]byte
	partitions []int32
}

// Fill gives the cluster the 5,000 partitions of the large mode.
func (s *Session) Fill() {
	s.narrowTopics(2000)
	s.partitions(3 * widePartitions)
}

// narrowTopics returns the names of n topics of one partition.
func (s *Session) narrowTopics(n int) []string {
	names := numbered("narrow", n)
	s.keep(names, 1)
	return names
}

// partitions returns n partitions in as few topics as possible.
func (s *Session) partitions(n int) []topic {
	if n == 1 {
		return s.keep([]string{"single"}, 1)
	}

	topics := s.keep(numbered("wide", (n+widePartitions-1)/widePartitions), widePartitions)
	last := &topics[len(topics)-1]
	last.partitions = last.partitions[:(n-1)%widePartitions+1]
	return topics
}

// topic returns n partitions of one topic.
func (s *Session) topic(n int) topic { return s.partitions(n)[0] }

// wholeTopic returns a topic of exactly n partitions, for the operations whose cost depends on all partitions of a topic.
func (s *Session) wholeTopic(n int) topic { return s.keep([]string{fmt.Sprint("whole", n)}, n)[0] }

// keep returns topics that all rows share. It creates those that are missing, with a record in each partition.
func (s *Session) keep(names []string, partitions int) []topic {
	if s.topics == nil {
		s.topics = map[string]topic{}
	}

	missing := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return s.topics[name].name != "" })
	for part := range slices.Chunk(missing, widePartitions/partitions) {
		created := s.create(s.controller(), part, partitions)
		s.touch(created)
		s.AwaitHealth()
		for _, t := range created {
			s.topics[t.name] = t
		}
	}
	return each(names, func(name string) topic { return s.topics[name] })
}

func (s *Session) create(controller int32, names []string, partitions int) []topic {
	req := &kmsg.CreateTopicsRequest{TimeoutMillis: timeoutMillis}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: int32(partitions), ReplicationFactor: brokers})
	}

	resp := s.askAt(controller, req).(*kmsg.CreateTopicsResponse)
	s.must(wantItems(resp, "Topics", len(names)))
	return each(resp.Topics, func(t kmsg.CreateTopicsResponseTopic) topic {
		return topic{name: t.Topic, id: t.TopicID, partitions: upTo(partitions)}
	})
}

// touch writes a record to each partition, with a new producer.
func (s *Session) touch(topics []topic, more ...kgo.Opt) {
	cl, err := kgo.NewClient(s.options(more...)...)
	s.must(err)
	defer cl.Close()
	s.produce(cl, topics...)
}

// produce returns when a new record in each partition is acknowledged.
func (s *Session) produce(cl *kgo.Client, topics ...topic) kgo.ProduceResults {
	var records []*kgo.Record
	for _, t := range topics {
		for _, p := range t.partitions {
			records = append(records, &kgo.Record{Topic: t.name, Partition: p, Value: make([]byte, 100)})
		}
	}

	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	results := cl.ProduceSync(ctx, records...)
	s.must(results.FirstErr())
	return results
}

func metadataRequest(names ...string) *kmsg.MetadataRequest {
	return &kmsg.MetadataRequest{Topics: each(names, func(name string) kmsg.MetadataRequestTopic { return kmsg.MetadataRequestTopic{Topic: &name} })}
}

// describe returns the metadata of the topic's partitions, in their order.
func (s *Session) describe(t topic) []kmsg.MetadataResponseTopicPartition {
	all := s.ask(metadataRequest(t.name)).(*kmsg.MetadataResponse).Topics[0].Partitions
	slices.SortFunc(all, func(a, b kmsg.MetadataResponseTopicPartition) int { return int(a.Partition - b.Partition) })
	if len(all) < len(t.partitions) {
		s.must(fmt.Errorf("%s has %d partitions, want %d", t.name, len(all), len(t.partitions)))
	}
	return all[:len(t.partitions)]
}

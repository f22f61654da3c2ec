package features

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var shareFeatures = []*Feature{
	{Name: "share-fetch", Title: "ShareFetch of # records", APIs: keys(kmsg.ShareFetch), Many: 500, Prepare: shareFetch},
	{Name: "share-accept", Title: "ShareAcknowledge of # records", APIs: keys(kmsg.ShareAcknowledge), Many: 500, Prepare: shareAccept},
	{Name: "alter-share-offsets", Title: "AlterShareGroupOffsets of # partitions", APIs: keys(kmsg.AlterShareGroupOffsets),
		Many: 200, Prepare: alterShareOffsets},
	{Name: "describe-share-offsets", Title: "DescribeShareGroupOffsets of # partitions", APIs: keys(kmsg.DescribeShareGroupOffsets),
		Many: 200, Prepare: describeShareOffsets},
	{Name: "delete-share-offsets", Title: "DeleteShareGroupOffsets of a topic with # partitions", APIs: keys(kmsg.DeleteShareGroupOffsets),
		Many: 200, Prepare: deleteShareOffsets},
}

// shareConsumer is the only member of a share group, and reads one partition with bare requests.
type shareConsumer struct {
	*Session
	producer *kgo.Client
	topic    topic
	group    string
	member   string
	leader   int32
	epoch    int32 // of the share session
	held     []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch
}

// newShareConsumer returns a member that has accepted all records so far.
func (s *Session) newShareConsumer() *shareConsumer {
	// Kafka reads the member id of a ShareFetch as a UUID in Base64.
	c := &shareConsumer{Session: s, producer: s.client(), topic: s.topic(1), group: freshName(), member: "bench-features-membeAA"}
	c.leader = s.describe(c.topic)[0].Leader
	s.ask(alterShareOffsetsRequest(c.group, c.topic, s.produce(c.producer, c.topic)[0].Record.Offset))
	s.ask(shareHeartbeat(c.group, c.member, joinEpoch, c.topic.name))
	s.t.Cleanup(func() { s.ask(shareHeartbeat(c.group, c.member, leaveEpoch, c.topic.name)) })

	c.acquire(1)
	c.accept()
	return c
}

// feed writes n records.
func (c *shareConsumer) feed(n int) {
	c.produce(c.producer, topic{name: c.topic.name, partitions: slices.Repeat(c.topic.partitions, n)})
}

// acquire returns when the member holds n records.
func (c *shareConsumer) acquire(n int) {
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	for missing := int64(n); missing > 0; {
		if ctx.Err() != nil {
			c.must(errors.New("ShareFetch does not return the records that were written"))
		}

		req := &kmsg.ShareFetchRequest{GroupID: &c.group, MemberID: &c.member, ShareSessionEpoch: c.epoch,
			MaxWaitMillis: 500, MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: int32(n), BatchSize: int32(n),
			Topics: []kmsg.ShareFetchRequestTopic{{TopicID: c.topic.id, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: 0}}}}}
		c.epoch++
		for _, t := range c.askAt(c.leader, req).(*kmsg.ShareFetchResponse).Topics {
			for _, r := range t.Partitions[0].AcquiredRecords {
				missing -= r.LastOffset - r.FirstOffset + 1
				c.held = append(c.held, kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
					FirstOffset: r.FirstOffset, LastOffset: r.LastOffset, AcknowledgeTypes: []int8{int8(kgo.AckAccept)}})
			}
		}
	}
}

func (c *shareConsumer) accept() {
	req := &kmsg.ShareAcknowledgeRequest{GroupID: &c.group, MemberID: &c.member, ShareSessionEpoch: c.epoch,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: c.topic.id,
			Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{Partition: 0, AcknowledgementBatches: c.held}}}}}
	c.epoch++
	c.held = nil
	c.must(wantItems(c.askAt(c.leader, req), "Partitions", 1))
}

func shareFetch(s *Session, n int) Operation {
	c := s.newShareConsumer()
	return Operation{Before: func() { c.feed(n) }, Timed: func() { c.acquire(n) }, After: c.accept}
}

func shareAccept(s *Session, n int) Operation {
	c := s.newShareConsumer()
	return Operation{Timed: c.accept, Before: func() {
		c.feed(n)
		c.acquire(n)
	}}
}

func alterShareOffsetsRequest(group string, t topic, offset int64) kmsg.Request {
	partitions := each(t.partitions, func(p int32) kmsg.AlterShareGroupOffsetsRequestTopicPartition {
		return kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: p, StartOffset: offset}
	})
	return &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: t.name, Partitions: partitions}}}
}

func alterShareOffsets(s *Session, n int) Operation {
	t, group := s.wholeTopic(n), freshName()
	var offset int64
	return Operation{Timed: func() {
		offset = 1 - offset
		s.must(wantItems(s.ask(alterShareOffsetsRequest(group, t, offset)), "Partitions", n))
	}}
}

func describeShareOffsets(s *Session, n int) Operation {
	t, group := s.wholeTopic(n), freshName()
	s.ask(alterShareOffsetsRequest(group, t, 1))
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}}}
	return s.repeating(s.ask, req, "Partitions", n)
}

func deleteShareOffsets(s *Session, n int) Operation {
	t, group := s.wholeTopic(n), freshName()
	req := &kmsg.DeleteShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: t.name}}}
	return Operation{
		Before: func() { s.ask(alterShareOffsetsRequest(group, t, 1)) },
		Timed:  func() { s.must(wantItems(s.ask(req), "Topics", 1)) },
	}
}

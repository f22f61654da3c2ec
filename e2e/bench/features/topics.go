package features

import (
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var topicFeatures = []*Feature{
	{Name: "create-and-write", Title: "CreateTopics of #, until each has a record", APIs: keys(kmsg.CreateTopics),
		Goals: map[int]Goal{200: {Must: 1.5, Goal: 0.8}}, Prepare: createAndWrite},
	{Name: "auto-create", Title: "Automatic creation of # topics, until each has a record",
		Goals: map[int]Goal{100: {Must: 1.5, Goal: 0.8}}, Prepare: autoCreate},
	{Name: "create-topics", Title: "CreateTopics of #, until the response", APIs: keys(kmsg.CreateTopics), Many: 100, Prepare: createTopics},
	{Name: "delete-topics", Title: "DeleteTopics of #", APIs: keys(kmsg.DeleteTopics),
		Goals: map[int]Goal{200: {Must: 4, Goal: 1}}, Prepare: deleteTopics},
	{Name: "create-partitions", Title: "CreatePartitions adds #, until each has a record", APIs: keys(kmsg.CreatePartitions),
		Many: 100, Prepare: createPartitions},
}

// scratch is a set of topics that exists for one operation.
type scratch struct {
	*Session
	size       int
	prefix     string
	names      []string
	controller int32
}

// rename chooses the names of the next set.
func (s *scratch) rename() {
	s.prefix = freshName()
	s.names = numbered(s.prefix, s.size)
	s.controller = s.Session.controller()
}

func (s *scratch) create() { s.Session.create(s.controller, s.names, 1) }

func (s *scratch) write(partitions int, more ...kgo.Opt) {
	s.touch(each(s.names, func(name string) topic { return topic{name: name, partitions: upTo(partitions)} }), more...)
}

func (s *scratch) createAndWrite() {
	s.create()
	s.write(1)
}

// prepare returns when a new set has records and all its replicas.
func (s *scratch) prepare() {
	s.rename()
	s.createAndWrite()
	s.AwaitHealth()
}

func (s *scratch) delete() {
	req := &kmsg.DeleteTopicsRequest{TimeoutMillis: timeoutMillis, TopicNames: s.names}
	req.Topics = each(s.names, func(name string) kmsg.DeleteTopicsRequestTopic { return kmsg.DeleteTopicsRequestTopic{Topic: &name} })
	s.must(wantItems(s.askAt(s.controller, req), "Topics", s.size))
}

// awaitRemoval keeps the removal of the files out of the next operation.
func (s *scratch) awaitRemoval() { s.AwaitRemoval(s.prefix) }

func (s *scratch) remove() {
	s.AwaitHealth()
	s.delete()
	s.awaitRemoval()
}

func createAndWrite(s *Session, n int) Operation {
	topics := &scratch{Session: s, size: n}
	return Operation{Before: topics.rename, Timed: topics.createAndWrite, After: topics.remove}
}

func autoCreate(s *Session, n int) Operation {
	topics := &scratch{Session: s, size: n}
	return Operation{Before: topics.rename, Timed: func() { topics.write(1, kgo.AllowAutoTopicCreation()) }, After: topics.remove}
}

func createTopics(s *Session, n int) Operation {
	topics := &scratch{Session: s, size: n}
	return Operation{Before: topics.rename, Timed: topics.create, After: func() {
		topics.write(1)
		topics.remove()
	}}
}

func deleteTopics(s *Session, n int) Operation {
	topics := &scratch{Session: s, size: n}
	return Operation{Before: topics.prepare, Timed: topics.delete, After: topics.awaitRemoval}
}

func createPartitions(s *Session, n int) Operation {
	topics := &scratch{Session: s, size: 1}
	return Operation{Before: topics.prepare, After: topics.remove, Timed: func() {
		name := topics.names[0]
		s.askAt(topics.controller, &kmsg.CreatePartitionsRequest{TimeoutMillis: timeoutMillis,
			Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: int32(1 + n)}}})

		// A producer fails a record for a partition that its broker does not list yet.
		s.awaitEverywhere(metadataRequest(name), hasItems("Partitions", 1+n))
		topics.write(1 + n)
	}}
}

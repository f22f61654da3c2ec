package fetchsession

import (
	"container/list"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// Memory charged per session and per partition. A partition's charge includes its entry in the expanded request, so its topic
// name counts twice.
const (
	sessionBytes   = 1024
	partitionBytes = 256
)

// longestName is Kafka's limit for topic names. Sessions reject longer names, which bounds the work per partition.
const longestName = 249

// session is what a client has requested, and what it was last sent.
type session struct {
	client *Client
	id     int32
	byID   bool // its requests name topics by their ids

	// Guarded by Cache.mu.
	epoch        int32         // of the next request
	counted      int64         // its part of Usage.Bytes
	listed       *list.Element // in Cache.idle; nil while a request is under way
	lastResponse time.Time

	// Owned by the request that is under way.
	order []*partition // in the order of the request to the broker
	index map[key]*partition
	size  int64 // of the partitions
}

type key struct {
	topic     string // the name, or the bytes of the id
	partition int32
}

type partition struct {
	key
	offset   int64
	sent     marks // valid if known
	maxBytes int32
	known    bool // the last response about it was no error
	served   bool // the last response had records for it
}

// marks are the offsets that every response has about a partition.
type marks struct{ highWatermark, lastStable, logStart int64 }

func (k key) bytes() int64 { return partitionBytes + 2*int64(len(k.topic)) }

func (s *session) bytes() int64 { return sessionBytes + s.size }

// topicKey returns how the session knows a topic. A topic that was deleted and created again is another one only by its id.
func (s *session) topicKey(name string, id [kafkawire.TopicIDLen]byte) string {
	if s.byID {
		return string(id[:])
	}
	return name
}

// topic is the reverse of topicKey.
func (s *session) topic(key string, partitions []kmsg.FetchRequestTopicPartition) kmsg.FetchRequestTopic {
	t := kmsg.FetchRequestTopic{Partitions: partitions}
	if s.byID {
		copy(t.TopicID[:], key)
	} else {
		t.Topic = key
	}
	return t
}

// update notes a request's offsets, and adds its new partitions at the end. It gives up when
// the session is larger than limit.
func (s *session) update(topics []kmsg.FetchRequestTopic, limit int64) (fits bool) {
	if s.index == nil {
		s.index = make(map[key]*partition)
	}
	for i := range topics {
		t := &topics[i]
		if len(t.Topic) > longestName {
			return false
		}
		name := strings.Clone(s.topicKey(t.Topic, t.TopicID)) // it must not keep the request's bytes alive
		for j := range t.Partitions {
			asked := &t.Partitions[j]
			k := key{name, asked.Partition}
			p := s.index[k]
			if p == nil {
				s.size += k.bytes()
				if s.bytes() > limit {
					return false
				}
				p = &partition{key: k}
				s.index[k] = p
				s.order = append(s.order, p)
			}
			p.offset = asked.FetchOffset
			p.maxBytes = asked.PartitionMaxBytes
		}
	}
	return s.bytes() <= limit
}

// forget removes partitions. Maps and slices do not shrink, so it makes new ones.
func (s *session) forget(topics []kmsg.FetchRequestForgottenTopic) {
	for _, t := range topics {
		if len(t.Topic) > longestName {
			continue
		}
		topic := s.topicKey(t.Topic, t.TopicID)
		for _, n := range t.Partitions {
			delete(s.index, key{topic, n})
		}
	}
	if len(s.index) == len(s.order) {
		return
	}
	order := make([]*partition, 0, len(s.index))
	index := make(map[key]*partition, len(s.index))
	for _, p := range s.order {
		if s.index[p.key] == nil {
			s.size -= p.bytes()
			continue
		}
		order = append(order, p)
		index[p.key] = p
	}
	s.order = order
	s.index = index
}

// rotate moves the partitions that had records to the end. Brokers fill a response from the front, so
// the others would starve.
func (s *session) rotate() {
	var served []*partition
	s.order = slices.DeleteFunc(s.order, func(p *partition) bool {
		if p.served {
			served = append(served, p)
		}
		return p.served
	})
	for _, p := range served {
		p.served = false
	}
	s.order = append(s.order, served...)
}

// topics returns the partitions as a full request has them. To keep their order it may name a topic
// more than once, as Kafka's client does.
func (s *session) topics() []kmsg.FetchRequestTopic {
	var topics []kmsg.FetchRequestTopic
	all := make([]kmsg.FetchRequestTopicPartition, len(s.order))
	first := 0
	for i, p := range s.order {
		all[i].Default()
		all[i].Partition = p.partition
		all[i].FetchOffset = p.offset
		all[i].PartitionMaxBytes = p.maxBytes
		if end := i + 1; end == len(all) || s.order[end].topic != p.topic {
			topics = append(topics, s.topic(p.topic, all[first:end:end]))
			first = end
		}
	}
	return topics
}

package server

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy/memory"
)

// The broker is asked by topic name, in a version that it has (kafkawire/fetch_ids.go). Between translateFetch and the response,
// the node works with names alone.

// namedTopics are the topics of a request that has ids.
type namedTopics struct {
	byName      map[string]*namedTopic    // nil if the request has names
	unknown     []kmsg.FetchResponseTopic // the errors of ids that no topic has
	unknownCode int16                     // the error that they have
	entries     int                       // in the broker's request, which may name a topic several times
	growth      int                       // of a response with the same entries, when ids replace the names
}

type namedTopic struct {
	id      [kafkawire.TopicIDLen]byte
	entries int
}

// translateFetch turns a full request of a newer version into one of the broker's version. If the request has topic ids, it returns
// their names.
func translateFetch(r *request, req *kmsg.FetchRequest, version int16) (named namedTopics) {
	if req.Version > kafkawire.LastFetchByName {
		named = nameTopics(r, req)
	}
	if req.ReplicaState.ID != -1 { // it replaces the replica id from version 15 on
		req.ReplicaID = req.ReplicaState.ID
	}

	// Kafka refuses a tagged field in a version that lacks it.
	plain := kmsg.NewFetchRequest()
	req.ReplicaState = plain.ReplicaState
	req.ClusterID = nil
	req.UnknownTags = kmsg.Tags{}
	for i := range req.Topics {
		t := &req.Topics[i]
		t.UnknownTags = kmsg.Tags{}
		for j, asked := range t.Partitions {
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition = asked.Partition
			p.FetchOffset = asked.FetchOffset
			p.PartitionMaxBytes = asked.PartitionMaxBytes
			t.Partitions[j] = p
		}
	}
	req.Version = version
	req.ForgottenTopics = nil
	return named
}

// nameTopics resolves the request's topic ids to names, and removes the topics whose ids are unknown.
func nameTopics(r *request, req *kmsg.FetchRequest) namedTopics {
	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.FetchRequestTopic) bool { return len(t.Partitions) == 0 })
	ids := make([][kafkawire.TopicIDLen]byte, len(req.Topics))
	for i := range ids {
		ids[i] = req.Topics[i].TopicID
	}
	names, code := r.NamesOf(ids)

	named := namedTopics{byName: make(map[string]*namedTopic)}
	for i, name := range names {
		t := &req.Topics[i]
		t.Topic = name
		if name == "" {
			named.addUnknown(t, code)
		} else {
			named.add(name, t.TopicID)
		}
	}
	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.FetchRequestTopic) bool { return t.Topic == "" })
	return named
}

func (n *namedTopics) add(name string, id [kafkawire.TopicIDLen]byte) {
	if n.byName[name] == nil {
		n.byName[name] = &namedTopic{id: id}
	}
	n.byName[name].entries++
	n.entries++
	n.growth += kafkawire.GrowthByID(name)
}

func (n *namedTopics) addUnknown(asked *kmsg.FetchRequestTopic, code int16) {
	t := kmsg.FetchResponseTopic{TopicID: asked.TopicID}
	for _, p := range asked.Partitions {
		t.Partitions = append(t.Partitions, emptyPartition(p.Partition, code, unknownEnds))
	}
	n.unknown = append(n.unknown, t)
	n.unknownCode = code
}

// idOf is a kafkawire.TopicIDOf.
func (n *namedTopics) idOf(name []byte) (id [kafkawire.TopicIDLen]byte, expected bool) {
	t := n.byName[string(name)]
	if t == nil {
		return id, false
	}
	return t.id, true
}

// takeEntry is idOf for a streamed response, whose length was announced from the request's entries. So it accepts a topic only as
// often as the request has it.
func (n *namedTopics) takeEntry(name []byte) (id [kafkawire.TopicIDLen]byte, expected bool) {
	t := n.byName[string(name)]
	if t == nil || t.entries == 0 {
		return id, false
	}
	t.entries--
	return t.id, true
}

// identify gives a decoded response the topics' ids, and the errors of unknown ones.
func (n *namedTopics) identify(resp *kmsg.FetchResponse) {
	if n.byName == nil {
		return
	}

	resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.FetchResponseTopic) bool { return n.byName[t.Topic] == nil })
	for i := range resp.Topics {
		resp.Topics[i].TopicID = n.byName[resp.Topics[i].Topic].id
	}
	resp.Topics = append(resp.Topics, n.unknown...)
}

// identifyFrame is identify for an encoded response of version 12, without its length. It gives that buffer back.
func (n *namedTopics) identifyFrame(frame []byte) ([]byte, error) {
	if n.byName == nil {
		return frame, nil
	}
	defer memory.PutBuffer(frame)

	_, body, err := kafkawire.ParseResponseHeader(int16(kmsg.Fetch), kafkawire.LastFetchByName, frame)
	if err != nil {
		return nil, err
	}
	header := frame[:len(frame)-len(body)]
	out := memory.TakeBuffer(len(frame) + max(n.growth, 0))[:0]
	return kafkawire.AppendFetchResponseByID(append(out, header...), body, n.idOf)
}

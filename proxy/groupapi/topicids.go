package groupapi

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// From version 10 on, OffsetCommit and OffsetFetch name topics by their ids. So a consumer cannot commit an old topic's offset to
// a new topic of the same name.

func hasTopicIDs(r *client.Request) bool { return r.Version > kafkawire.LastOffsetsByName }

// topicPermissions asks for the permissions on topics, except for those whose ids are unknown.
func topicPermissions(r *client.Request, names []string) rights.Topics {
	if hasTopicIDs(r) {
		names = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	}
	return r.May().Topics(r.Context, names)
}

// nameCommitted gives the topics of an OffsetCommit their names. A topic whose id is unknown keeps an empty name, and gets the
// returned error.
func nameCommitted(r *client.Request, req *kmsg.OffsetCommitRequest) (unknown int16) {
	if !hasTopicIDs(r) {
		return 0
	}

	ids := make([][16]byte, len(req.Topics))
	for i := range ids {
		ids[i] = req.Topics[i].TopicID
	}
	names, unknown := r.NamesOf(ids)
	for i, name := range names {
		req.Topics[i].Topic = name
	}

	if unknown != kerr.UnknownTopicID.Code { // the topic may exist
		return kerr.CoordinatorNotAvailable.Code
	}
	return unknown
}

// nameFetched gives the topics of an OffsetFetch their names. A topic whose id is unknown keeps an empty name. It reports whether
// such a topic may exist nevertheless.
//
// It is called after the offsets were read. An id that still has its name then had it all the time.
func nameFetched(r *client.Request, groups []kmsg.OffsetFetchRequestGroup) (mayExist bool) {
	if !hasTopicIDs(r) {
		return false
	}

	var ids [][16]byte
	for _, g := range groups {
		for _, t := range g.Topics {
			ids = append(ids, t.TopicID)
		}
	}
	names, unknown := r.NamesOf(ids)

	for _, g := range groups {
		for i := range g.Topics {
			g.Topics[i].Topic = names[0]
			names = names[1:]
		}
	}
	return unknown != kerr.UnknownTopicID.Code
}

func isUnnamed(t kmsg.OffsetFetchRequestGroupTopic) bool { return t.Topic == "" }

// identifyListed gives ids to the topics of a group's offsets, when the client has asked for all of them. It leaves out a topic
// that was deleted meanwhile. It reports false if this node cannot tell.
func identifyListed(r *client.Request, before *proxy.View, topics []kmsg.OffsetFetchRequestGroupTopic) (_ []kmsg.OffsetFetchRequestGroupTopic, certain bool) {
	v := r.ViewFor(r.Context, func(v *proxy.View) bool {
		return !slices.ContainsFunc(topics, func(t kmsg.OffsetFetchRequestGroupTopic) bool { return v.Topics.Named(t.Topic) == nil })
	})

	listed := topics[:0]
	for _, t := range topics {
		now := v.Topics.Named(t.Topic)
		earlier := before.Topics.Named(t.Topic)
		switch {
		case now == nil && v.MayLack(t.Topic), now != nil && earlier != nil && now.ID != earlier.ID:
			return nil, false
		case now != nil:
			t.TopicID = now.KafkaID
			listed = append(listed, t)
		}
	}
	return listed, true
}

// unknownTopic is an OffsetFetch response's entry for an id that no topic has.
func unknownTopic(r *client.Request, asked kmsg.OffsetFetchRequestGroupTopic) kmsg.OffsetFetchResponseGroupTopic {
	t := kmsg.OffsetFetchResponseGroupTopic{TopicID: asked.TopicID}
	for _, n := range client.Distinct(asked.Partitions) {
		t.Partitions = append(t.Partitions, shownOffset(r, n, nil, kerr.UnknownTopicID.Code, false))
	}
	return t
}

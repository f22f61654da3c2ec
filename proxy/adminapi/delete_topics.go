package adminapi

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// DeleteTopics 1 to 6. From version 6 on a topic may be named by its id.
//
// The response comes when every Raft group has closed the topic's partitions.
func deleteTopics(r *client.Request, req *kmsg.DeleteTopicsRequest) (kmsg.Response, error) {
	ctx, cancel := withTimeout(r, req.TimeoutMillis)
	defer cancel()
	if p := checkDeletionEnabled(ctx, r, req.Version); p != nil {
		return refuseDeletion(req, p), nil
	}

	v := r.ViewFor(ctx, func(v *proxy.View) bool {
		return !slices.ContainsFunc(topicsToDelete(v, req), func(t topicToDelete) bool { return t.wrong != nil || v.Topics.Named(t.name) == nil })
	})
	topics := topicsToDelete(v, req)
	var names []string
	for _, t := range topics {
		if t.wrong == nil {
			names = append(names, t.name)
		}
	}
	resp := kmsg.NewPtrDeleteTopicsResponse()
	resp.Topics = make([]kmsg.DeleteTopicsResponseTopic, len(topics))
	allowed := r.May().Topics(ctx, names)
	r.Each(len(topics), func(i int) {
		t := topics[i]
		rt := kmsg.NewDeleteTopicsResponseTopic()
		rt.Topic = t.given
		rt.TopicID = t.id
		hidden := allowed.May(rights.Describe, t.name).Problem()
		if t.given == nil && t.wrong == nil && hidden == nil { // otherwise the client must not learn the name
			rt.Topic = new(t.name)
		}
		p := cmp.Or(t.wrong, hidden)
		if p == nil && v.Topics.Named(t.name) == nil { // before DELETE is checked (ControllerApis.deleteTopics)
			p = v.MissingTopic(t.name)
		}
		if p == nil {
			p = allowed.May(rights.Delete, t.name).Problem()
		}
		if p == nil {
			rt.TopicID = v.Topics.Named(t.name).KafkaID
			p = proxy.AsKafkaError(r.Cluster.DeleteTopic(ctx, v.Topics.Named(t.name)))
		}
		rt.ErrorCode, rt.ErrorMessage = p.Wire()
		resp.Topics[i] = rt
	})
	return resp, nil
}

// checkDeletionEnabled comes before all other checks, even those of permissions (ControllerApis.deleteTopics).
func checkDeletionEnabled(ctx context.Context, r *client.Request, version int16) *proxy.KafkaError {
	const disabled = "Topic deletion is disabled."
	switch enabled, err := r.Settings.Brokers.MayDeleteTopics(ctx); {
	case err != nil:
		return proxy.Errorf(kerr.NotController, "%v", err)
	case enabled:
		return nil
	case version < 3: // these clients do not know TOPIC_DELETION_DISABLED
		return proxy.Errorf(kerr.InvalidRequest, disabled)
	}
	return proxy.Errorf(kerr.TopicDeletionDisabled, disabled)
}

// refuseDeletion repeats the topics as the client has named them, so it reveals nothing about them.
func refuseDeletion(req *kmsg.DeleteTopicsRequest, p *proxy.KafkaError) kmsg.Response {
	resp := kmsg.NewPtrDeleteTopicsResponse()
	for _, t := range namedTopics(req) {
		rt := kmsg.NewDeleteTopicsResponseTopic()
		rt.Topic = t.given
		rt.TopicID = t.id
		rt.ErrorCode, rt.ErrorMessage = p.Wire()
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

// topicToDelete is a topic as a client names it: by its name or by its id.
type topicToDelete struct {
	given *string
	id    [16]byte
	name  string // of the topic that is meant
	wrong *proxy.KafkaError
}

func namedTopics(req *kmsg.DeleteTopicsRequest) (asked []topicToDelete) {
	for i := range req.TopicNames {
		asked = append(asked, topicToDelete{given: &req.TopicNames[i]})
	}
	for _, t := range req.Topics {
		asked = append(asked, topicToDelete{given: t.Topic, id: t.TopicID})
	}
	return asked
}

// topicsToDelete reads which topics a request names, each once.
func topicsToDelete(v *proxy.View, req *kmsg.DeleteTopicsRequest) []topicToDelete {
	asked := namedTopics(req)
	at := make(map[topicKey]int)
	out := asked[:0]
	for _, t := range asked {
		topic := v.ShownByID(t.id)
		key := topicKey{id: t.id}
		switch {
		case t.given != nil && t.id != proxy.NoTopicID:
			t.wrong = proxy.Errorf(kerr.InvalidRequest, "a topic is named by its name or by its id, not by both")
			key.name = *t.given
		case t.given != nil:
			t.name = *t.given
			key.name = *t.given
		case t.id == proxy.NoTopicID:
			t.wrong = proxy.Errorf(kerr.InvalidRequest, "neither a name nor an id")
		case topic != nil:
			t.name = topic.Name
			key = topicKey{name: topic.Name}
		case !v.CatalogReady:
			t.wrong = v.MissingTopic("")
		default:
			t.wrong = proxy.Errorf(kerr.UnknownTopicID, "there is no topic with this id")
		}
		first, repeated := at[key]
		if !repeated {
			at[key] = len(out)
			out = append(out, t)
			continue
		}
		o := &out[first]
		o.wrong = repeatedTopic
		if (o.given == nil) != (t.given == nil) { // once by its name and once by its id
			o.given = cmp.Or(o.given, t.given)
			o.id = cmp.Or(o.id, t.id)
		}
	}
	return out
}

// topicKey identifies a topic for finding duplicates: by name, or by id if no topic has that id.
type topicKey struct {
	name string
	id   [16]byte
}

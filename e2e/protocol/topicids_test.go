//go:build e2e

package protocol

import (
	"cmp"
	"crypto/sha256"
	"reflect"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// noteTopicIDs remembers the ids that a side gave its topics.
func noteTopicIDs(s *harness.Side, all *kmsg.MetadataResponse) {
	s.Normal.TopicIDs = make(map[string][16]byte)
	for _, t := range all.Topics {
		s.Normal.TopicIDs[*t.Topic] = t.TopicID
	}
}

// idOn returns the id that a topic has on a side, or an id that no topic has.
func idOn(s *harness.Side, topic string) [16]byte {
	sum := sha256.Sum256([]byte(topic))
	return cmp.Or(s.Normal.TopicIDs[topic], [16]byte(sum[:16]))
}

// namesTopicsByID says which APIs have ids in their later versions, in the place of names.
var namesTopicsByID = map[kmsg.Key]bool{kmsg.Produce: true, kmsg.Fetch: true, kmsg.OffsetCommit: true, kmsg.OffsetFetch: true}

// eachTopic visits the name and the id of every topic in a message. It copies the lists first, because both sides may have been
// given the same ones.
func eachTopic(v reflect.Value, visit func(name *string, id *[16]byte)) {
	if name, id := v.FieldByName("Topic"), v.FieldByName("TopicID"); name.IsValid() && id.IsValid() {
		visit(name.Addr().Interface().(*string), id.Addr().Interface().(*[16]byte))
	}
	for _, field := range []string{"Groups", "Topics", "ForgottenTopics"} {
		list := v.FieldByName(field)
		if !list.IsValid() || list.Len() == 0 {
			continue
		}
		list.Set(reflect.AppendSlice(reflect.Zero(list.Type()), list))
		for i := range list.Len() {
			eachTopic(list.Index(i), visit)
		}
	}
}

// nameByIDs gives the topics of a request the ids that they have on a side.
func nameByIDs(s *harness.Side, req kmsg.Request) {
	if namesTopicsByID[kmsg.Key(req.Key())] {
		eachTopic(reflect.ValueOf(req).Elem(), func(name *string, id *[16]byte) { *id = idOn(s, *name) })
	}
}

// nameAgain puts the names of a request's topics into its response, whose order is not compared.
func nameAgain(s *harness.Side, req kmsg.Request, resp kmsg.Response) {
	if shared, ok := resp.(*kmsg.ShareFetchResponse); ok {
		sortAsAsked(req.(*kmsg.ShareFetchRequest), shared)
	}
	if resp == nil || !namesTopicsByID[kmsg.Key(req.Key())] {
		return
	}

	names := make(map[[16]byte]string)
	for name, id := range s.Normal.TopicIDs {
		names[id] = name
	}
	eachTopic(reflect.ValueOf(req).Elem(), func(name *string, id *[16]byte) { names[*id] = *name })
	eachTopic(reflect.ValueOf(resp).Elem(), func(name *string, id *[16]byte) { *name = cmp.Or(*name, names[*id]) })
}

// sortAsAsked puts a response's topics into the order of the request, because ShareFetch has no field for their names.
func sortAsAsked(req *kmsg.ShareFetchRequest, resp *kmsg.ShareFetchResponse) {
	place := func(id [16]byte) int {
		return slices.IndexFunc(req.Topics, func(t kmsg.ShareFetchRequestTopic) bool { return t.TopicID == id })
	}
	slices.SortStableFunc(resp.Topics, func(a, b kmsg.ShareFetchResponseTopic) int { return place(a.TopicID) - place(b.TopicID) })
}

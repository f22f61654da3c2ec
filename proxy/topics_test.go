package proxy

import "testing"

func TestTopicsAreFoundByNameAndID(t *testing.T) {
	first := &Topic{Name: "a.b", KafkaID: [16]byte{1}}
	again := &Topic{Name: "a.b", KafkaID: [16]byte{2}}
	before := View{Topics: TopicsOf(first, &Topic{Name: "without-id"})}
	replaced := before
	replaced.Topics.Put(again)
	deleted := replaced
	deleted.Topics.Delete("a.b")

	for name, c := range map[string]struct {
		view          View
		named, of1    *Topic
		of2           *Topic
		collidingName string
	}{
		"before":   {before, first, first, nil, "a.b"},
		"replaced": {replaced, again, nil, again, "a.b"},
		"deleted":  {deleted, nil, nil, nil, ""},
	} {
		v := c.view
		if v.Topics.Named("a.b") != c.named || v.ShownByID([16]byte{1}) != c.of1 || v.ShownByID([16]byte{2}) != c.of2 {
			t.Errorf("%s: a lookup returns the wrong topic", name)
		}
		if got := v.Topics.Colliding("a_b"); got != c.collidingName {
			t.Errorf("%s: a_b collides with %q, want %q", name, got, c.collidingName)
		}
		if v.ShownByID(NoTopicID) != nil || v.ShownByID(offsetsTopicID).Name != OffsetsTopic {
			t.Errorf("%s: the empty id or that of %s is resolved wrongly", name, OffsetsTopic)
		}
	}
}

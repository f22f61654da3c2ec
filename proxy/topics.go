package proxy

import (
	"iter"

	"lockstep/internal/sys/persistent"
	"lockstep/kafkawire"
)

// Topics are the topics of a View. It is a value: assigning it makes an independent copy, and a change of one topic costs the same
// however many there are. The zero value is empty.
type Topics struct {
	byName persistent.Map[string, *Topic]
	names  persistent.Map[[16]byte, string] // by the id that clients know
	folded persistent.Map[string, string]   // from what kafkawire.FoldTopicName returns, to the name
}

// TopicsOf returns the given topics.
func TopicsOf(all ...*Topic) (topics Topics) {
	for _, t := range all {
		topics.Put(t)
	}
	return topics
}

// Named returns nil if there is no such topic.
func (ts Topics) Named(name string) *Topic { return ts.byName.Get(name) }

// Len returns the number of topics.
func (ts Topics) Len() int { return ts.byName.Len() }

// All yields the topics by name, in no particular order.
func (ts Topics) All() iter.Seq2[string, *Topic] { return ts.byName.All() }

// Names returns the topics' names in no particular order.
func (ts Topics) Names() []string {
	names := make([]string, 0, ts.Len())
	for name := range ts.All() {
		names = append(names, name)
	}
	return names
}

// Colliding returns the name of a topic that Kafka takes for the same as name, or "".
func (ts Topics) Colliding(name string) string { return ts.folded.Get(kafkawire.FoldTopicName(name)) }

// Put adds a topic, or replaces the one with its name.
func (ts *Topics) Put(t *Topic) {
	old := ts.Named(t.Name)
	if old != nil && old.KafkaID == t.KafkaID {
		ts.byName.Set(t.Name, t)
		return
	}

	ts.Delete(t.Name)
	ts.byName.Set(t.Name, t)
	ts.folded.Set(kafkawire.FoldTopicName(t.Name), t.Name)
	if t.KafkaID != NoTopicID {
		ts.names.Set(t.KafkaID, t.Name)
	}
}

// Delete removes a topic, if there is one with that name.
func (ts *Topics) Delete(name string) {
	old := ts.Named(name)
	if old == nil {
		return
	}
	ts.byName.Delete(name)
	if ts.names.Get(old.KafkaID) == name { // else a topic with another name has taken the id
		ts.names.Delete(old.KafkaID)
	}
	if ts.Colliding(name) == name {
		ts.folded.Delete(kafkawire.FoldTopicName(name))
	}
}

// ShownByID is Shown for the id that clients know.
func (v *View) ShownByID(id [16]byte) *Topic {
	if id == offsetsTopicID {
		return v.Shown(OffsetsTopic)
	}
	return v.Topics.Named(v.Topics.names.Get(id))
}

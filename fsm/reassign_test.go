package fsm

import "testing"

func TestReassignTopic(t *testing.T) {
	c := withWitness(t)
	c.do("", KindCreateTopic, CreateTopic{Name: "t", Partitions: 1, Groups: 1, Replicas: 2})
	id := c.Catalog.TopicByName("t").ID
	c.do("feature level 11", KindReassignTopic, ReassignTopic{Topic: id, Factor: 1})

	c.do("", KindRaiseFeatureLevel, RaiseFeatureLevel{Level: DeclaredLevel, Seed: seedA, HashKey: "key"})
	c.do("no such topic", KindReassignTopic, ReassignTopic{Topic: id + 1, Factor: 1})
	c.do("at least one", KindReassignTopic, ReassignTopic{Topic: id})

	for _, step := range []struct{ factor, highest int32 }{{1, 2}, {3, 3}, {2, 3}} {
		c.do("", KindReassignTopic, ReassignTopic{Topic: id, Factor: step.factor})
		if got := reload(t, c.Group).Catalog.Topics[id]; got.ShownFactor() != step.factor || got.Replicas != step.highest {
			t.Errorf("%+v: %+v", step, got)
		}
	}
}

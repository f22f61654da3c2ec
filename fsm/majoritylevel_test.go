package fsm

import "testing"

// The catalog's fields of feature level 9 keep their bytes.
func TestMajorityLevelStateFormat(t *testing.T) {
	c := withWitness(t)
	topic := c.applyOne(Control(KindCreateTopic, CreateTopic{Name: "t", Partitions: 2, Groups: 1})).Topic
	c.do("", KindTopicOpened, TopicOpened{Topic: topic, Partitions: 2})
	c.do("", KindRaiseFeatureLevel, RaiseFeatureLevel{Level: MajorityLevel, Seed: seedA, HashKey: "key"})
	c.do("", KindAcceptLoss, Loss{TP: TP{Topic: topic, Partition: 1}, Node: 1, From: 5, To: 9})
	c.do("", KindReplaceDefaults, ReplaceDefaults{Defaults{Set: map[string]string{"log.retention.ms": "-1"},
		InForce: map[string]string{"retention.ms": "-1"}, TakenOver: true}})
	compareWithFile(t, c.Group, "testdata/state-v13.hex")
}

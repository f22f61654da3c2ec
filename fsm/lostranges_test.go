package fsm

import (
	"slices"
	"testing"
)

func TestCatalogKeepsLostRanges(t *testing.T) {
	c := withWitness(t)
	topic := c.applyOne(Control(KindCreateTopic, CreateTopic{Name: "t", Partitions: 2, Groups: 1})).Topic
	c.do("", KindTopicOpened, TopicOpened{Topic: topic, Partitions: 2})
	c.do("", KindRaiseFeatureLevel, RaiseFeatureLevel{Level: MajorityLevel, Seed: seedA})
	part := func(from, to int64) Loss {
		return Loss{TP: TP{Topic: topic, Partition: 1}, Node: 1, From: from, To: to}
	}
	c.do("", KindAcceptLoss, part(5, 9))
	c.do("feature level 10", KindLoseOffsets, part(5, 7))
	c.do("", KindRaiseFeatureLevel, RaiseFeatureLevel{Level: LostRangesLevel})
	c.do("not accepted", KindLoseOffsets, part(4, 7))
	c.do("not accepted", KindLoseOffsets, part(5, 10))
	c.do("", KindLoseOffsets, part(5, 7))
	c.do("", KindLoseOffsets, part(6, 8))
	c.do("", KindEndLoss, part(5, 9))
	c.do("", KindLoseOffsets, part(5, 8)) // a repeat
	c.do("not accepted", KindLoseOffsets, part(5, 9))
	if got, want := reload(t, c.Group).Catalog.Lost, (LostRanges{part(5, 7), part(6, 8)}); !slices.Equal(got, want) {
		t.Errorf("after the end of the loss and a restart it has %+v, want %+v", got, want)
	}
	compareWithFile(t, c.Group, "testdata/state-v14.hex")
	c.do("", KindDeleteTopic, DeleteTopic{Topic: topic})
	c.do("", KindTopicClosed, TopicClosed{Topic: topic})
	if lost := reload(t, c.Group).Catalog.Lost; len(lost) > 0 {
		t.Errorf("a deleted topic leaves %+v", lost)
	}
}

func TestSkipLostRanges(t *testing.T) {
	all := LostRanges{{From: 7, To: 9}, {From: 5, To: 7}, {From: 10, To: 11}}
	for offset, want := range map[int64]int64{4: 4, 5: 9, 8: 9, 9: 9, 10: 11} {
		if got := all.Skip(offset); got != want {
			t.Errorf("from %d on the first offset that is not lost is %d, want %d", offset, got, want)
		}
	}
}

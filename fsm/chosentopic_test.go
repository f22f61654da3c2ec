package fsm

import "testing"

func TestTakeoverChoosesOnlyTopicIDsThatWereNeverUsed(t *testing.T) {
	c := NewGroup(CatalogGroup).Catalog
	reserve := func(name string, chosen, want uint64) {
		t.Helper()
		if got := c.reserveTopic(&ReserveTopic{Name: name, Topic: chosen}).Topic; got != want {
			t.Errorf("%s chooses %d and gets %d, want %d", name, chosen, got, want)
		}
	}
	c.FeatureLevel = ChosenTopicLevel - 1
	reserve("early", 7, 1)

	c.FeatureLevel = ChosenTopicLevel
	reserve("a", 7, 7)
	reserve("b", 3, 3)
	reserve("a", 7, 7) // after a crash
	reserve("reserved", 7, 8)
	reserve("huge", MaxChosenTopic+1, 9)

	c.adoptTopic(&AdoptTopic{Topic: 3, Name: "b", Groups: 1, Adopted: &Adopted{Sources: []string{"x"}, Partitions: []AdoptedPartition{{}}}}, 0)
	reserve("adopted", 3, 10)

	c.noteBrokerTopics(1, &NoteBrokerTopics{})
	reserve("late", 4, 11)
}

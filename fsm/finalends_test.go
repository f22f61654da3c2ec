package fsm

import (
	"fmt"
	"maps"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

// deleteWithEnds creates a topic and begins its deletion. It returns the command that completes the deletion.
func deleteWithEnds(m *machine, name string, ends []int64) Command {
	id := m.want("create", Control(KindCreateTopic, CreateTopic{Name: name, Partitions: 1, Groups: 1}), Done, 0).Topic
	m.want("delete", Control(KindDeleteTopic, DeleteTopic{Topic: id}), Done, 0)
	return Control(KindTopicClosed, TopicClosed{Topic: id, Ends: ends})
}

func TestCloseReturnsTheLogEnds(t *testing.T) {
	m := newMachine(t, CatalogGroup)
	adopted := &Adopted{Sources: []string{"a"}, Partitions: []AdoptedPartition{{End: 5}, {End: 6}, {End: 7}}}
	m.want("open", Control(KindOpenAdopted, Open{Topic: 1, Name: "t", Total: 3, Partitions: []int32{0, 2}, Adopted: adopted}), Done, 0)

	closing := Control(KindClose, Close{Topic: 1, Name: "t"})
	if got := m.want("close", closing, Done, 0).Closed.LogEnds; !maps.Equal(got, map[int32]int64{0: 5, 2: 7}) {
		t.Errorf("the logs ended at %v", got)
	}
	if got := m.want("close again", closing, Done, 0).Closed.LogEnds; len(got) > 0 {
		t.Errorf("a repeated command claims to know the ends %v", got)
	}
}

func TestFinalEndsNeedTheirLevel(t *testing.T) {
	m := catalogAt(t, FinalEndsLevel-1)
	m.want("closed", deleteWithEnds(m, "orders", []int64{7}), Rejected, kerr.InvalidRequest.Code)

	id := m.want("reserve", Control(KindReserveTopic, ReserveTopic{Name: "back"}), Done, 0).Topic
	adopted := &Adopted{Sources: []string{"a"}, Partitions: make([]AdoptedPartition, 1)}
	adopt := Control(KindAdoptTopic, AdoptTopic{Topic: id, Name: "back", Groups: 1, Adopted: adopted, RestoredFrom: "point"})
	m.want("adopt", adopt, Rejected, kerr.InvalidRequest.Code)
}

func TestFinalEndsSurviveARecreatedTopicAndASnapshot(t *testing.T) {
	m := catalogAt(t, FinalEndsLevel)
	m.want("closed", deleteWithEnds(m, "orders", []int64{200, UnknownEnd}), Done, 0)
	m.want("closed", deleteWithEnds(m, "orders", []int64{5}), Done, 0)
	m.want("closed", deleteWithEnds(m, "invalid", []int64{-2}), Done, 0)

	decoded, err := DecodeGroup(m.Encode())
	if err != nil {
		t.Fatal(err)
	}
	want := []FinalEnds{{Topic: 1, Name: "orders", Ends: []int64{200, UnknownEnd}}, {Topic: 2, Name: "orders", Ends: []int64{5}}}
	if got := decoded.Catalog.FinalEnds(); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	const stored = `[{"topic":1,"name":"orders","ends":[200,-1]},{"topic":2,"name":"orders","ends":[5]}]`
	if got := string(mustJSON(m.Catalog.state().FinalEnds)); got != stored {
		t.Errorf("the stored format has changed to %s", got)
	}
}

func TestFinalEndsAreBounded(t *testing.T) {
	for partitions, kept := range map[int]int{1: maxFinalTopics, MaxPartitions: 5} {
		m := catalogAt(t, FinalEndsLevel)
		for i := range kept + 1 {
			m.Catalog.rememberEnds(&CatalogTopic{Name: fmt.Sprint("t", i)}, make([]int64, partitions))
		}
		if all := m.Catalog.FinalEnds(); len(all) != kept || all[0].Name != "t1" {
			t.Errorf("%d partitions each: the catalog has %d topics, from %s on", partitions, len(all), all[0].Name)
		}
	}
}

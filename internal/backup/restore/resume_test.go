package restore

import (
	"fmt"
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/backup/format"
)

func TestOnlyRestoredTopicsAreKept(t *testing.T) {
	s := &format.State{Topics: map[uint64]format.Topic{1: {Name: "orders", Partitions: 2}, 2: {Name: "rest", Partitions: 1}},
		Partitions: map[format.TP]format.Partition{{Topic: 1}: {End: 10}, {Topic: 1, Partition: 1}: {End: 20}}}
	const foreign = "were not restored from this restore point: orders;"
	for name, c := range map[string]struct {
		edit func(*adoptedTopic)
		want string
	}{
		"restored":     {func(*adoptedTopic) {}, "[orders] [2] <nil>"},
		"on no broker": {func(a *adoptedTopic) { a.hasFullReplica = func(tp fsm.TP) bool { return tp.Partition == 0 } }, "no running broker is known to have all of their records: orders;"},
		"other ends":   {func(a *adoptedTopic) { a.logs.Partitions[1].End++ }, foreign},
		"another gap": {func(a *adoptedTopic) {
			a.point = "this"
			a.logs.Partitions[1].End++
		}, "[orders] [2] <nil>"},
		"another point":  {func(a *adoptedTopic) { a.point = "other" }, foreign},
		"fewer logs":     {func(a *adoptedTopic) { a.logs.Partitions = a.logs.Partitions[:1] }, foreign},
		"no flat copy":   {func(a *adoptedTopic) { a.logs.Transactions = false }, foreign},
		"with an id":     {func(a *adoptedTopic) { a.clientView.ID[0] = 1 }, foreign},
		"with its epoch": {func(a *adoptedTopic) { a.clientView.Epochs = []int32{0, 0} }, foreign},
	} {
		has := adoptedTopic{id: 9, logs: &fsm.Adopted{Transactions: true, Partitions: []fsm.AdoptedPartition{{End: 15}, {End: 25}}}, hasFullReplica: func(tp fsm.TP) bool { return tp.Topic == 9 }}
		c.edit(&has)
		p := &Plan{Point: "this", Request: Request{SkipOffsets: new(int64(5))}}
		others, err := p.skipRestored(s, []uint64{1, 2}, map[string]adoptedTopic{"orders": has})
		if got := fmt.Sprint(p.KeptTopics, others, err); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

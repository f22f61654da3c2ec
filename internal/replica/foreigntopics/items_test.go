package foreigntopics

import (
	"encoding/binary"
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/testkit/samples"
)

// A log that a cluster wrote can be adopted, as after a restore from a backup.
func TestEveryKindOfItem(t *testing.T) {
	tp := fsm.TP{Topic: 7}
	samples.EachKind(t, tp, func(t *testing.T, kind partlog.Kind, cmds []fsm.Command) {
		g := fsm.NewGroup(1)
		open := fsm.Control(fsm.KindOpen, fsm.Open{CatalogIndex: 1, Topic: tp.Topic, Name: "t", Total: 1, Partitions: []int32{0}})
		a, err := g.Apply(1, fsm.EncodeEntry(0, append([]fsm.Command{open}, cmds...)))
		if err != nil {
			t.Fatal(err)
		}
		want := g.Partitions[tp]
		r := partitionScan{topic: tp.Topic, p: fsm.AdoptedPartition{End: want.NextOffset}}
		for _, it := range a.Items {
			head, body := it.Wire(tp.Topic)
			if it.Kind == partlog.Marker {
				copy(head[:], it.Batch)
			}
			binary.BigEndian.PutUint64(head[:], uint64(it.Base))
			if why := r.take(slices.Concat(head[:], body)); why != "" {
				t.Fatalf("the log %s", why)
			}
		}
		transactions := kind != partlog.Records
		flat := transactions || a.Items[0].IsGap()
		if !flat && (r.p.Hash != want.Hash || r.p.Last != want.LastBatch) {
			t.Errorf("found %+v, committed is %+v", r.p, want.End())
		}
		// Behind a transaction the applier's sequence is not the offset, so it needs another topic id.
		if r.transactions != flat || r.idTaken != transactions {
			t.Errorf("it needs a flat copy: %t; its topic id is taken: %t", r.transactions, r.idTaken)
		}
	})
}

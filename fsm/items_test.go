package fsm_test

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/testkit/samples"
	"lockstep/kafkawire"
)

// What the state machine emits is what a reader finds on a broker, and ends where the state does,
// also after a snapshot and after a truncation.
func TestEveryKindOfItem(t *testing.T) {
	tp := fsm.TP{Topic: 7}
	samples.EachKind(t, tp, func(t *testing.T, kind partlog.Kind, cmds []fsm.Command) {
		g := fsm.NewGroup(1)
		apply := func(cmd fsm.Command) []fsm.Item {
			a, err := g.Apply(g.Index+1, fsm.EncodeEntry(0, []fsm.Command{cmd}))
			if err != nil || a.Results[0].Verdict == fsm.Rejected {
				t.Fatalf("%+v, %v", a.Results, err)
			}
			if len(a.Items) > 0 && !cmd.Kind.OfPartition() && cmd.Kind != fsm.KindEndTransaction && cmd.Kind != fsm.KindSkipOffsets {
				t.Errorf("command %d adds items, and is not OfPartition: it could overtake others", cmd.Kind)
			}
			return a.Items
		}
		apply(fsm.Control(fsm.KindOpen, fsm.Open{CatalogIndex: 1, Topic: tp.Topic, Name: "t", Total: 1, Partitions: []int32{0}}))
		at, before := g.Partitions[tp].End(), partlog.Position{}
		var last fsm.Item
		for _, cmd := range cmds {
			for _, last = range apply(cmd) {
				read := asStored(t, last)
				if err := at.Admits(read.EpochSequence()); err != nil || read.Kind != last.Kind || read.Header != last.Header || at.Hash != last.HashBefore {
					t.Fatalf("%+v is read as %+v at %+v: %v", last.Header, read.Header, at, err)
				}
				before, at = at, at.Advance(read)
			}
		}
		restored, err := fsm.DecodeGroup(g.Encode())
		if err != nil || last.Kind != kind || !bytes.Equal(restored.Encode(), g.Encode()) {
			t.Fatalf("the last item is of kind %s; %v", last.Kind, err)
		}
		if g = restored; g.Partitions[tp].End() != at || g.Partitions[tp].LastBatch != last.Header {
			t.Errorf("the state ends at %+v, a reader at %+v", g.Partitions[tp].End(), at)
		}
		apply(fsm.Control(fsm.KindTruncate, fsm.Truncate{TP: tp, Index: last.Command.Index, Offset: last.Base, Hash: last.HashBefore, Sequence: last.NextBefore.Sequence}))
		if got := g.Partitions[tp].End(); got != before {
			t.Errorf("after a truncation the state ends at %+v, want %+v", got, before)
		}
	})
}

func asStored(t *testing.T, it fsm.Item) partlog.Item {
	head, body := it.Wire(it.TP.Topic)
	binary.BigEndian.PutUint64(head[:], uint64(it.Base))
	read, err := partlog.Read(it.TP.Topic, kafkawire.Batch(slices.Concat(head[:], body)))
	if err != nil {
		t.Fatal(err)
	}
	return read
}

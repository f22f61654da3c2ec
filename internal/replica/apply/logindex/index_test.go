package logindex

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

var tpA, tpB = fsm.TP{Topic: 1}, fsm.TP{Topic: 1, Partition: 1}

// rig is a Raft log with its state machine and its index.
type rig struct {
	*Index
	t       *testing.T
	state   *fsm.Group
	entries [][]byte
	want    map[fsm.TP][]fsm.Item
	whole   int // entries that were read whole
	flip    int // EntryPart damages this byte; 0: none
}

func newRig(t *testing.T) *rig {
	r := &rig{Index: New(t.TempDir()), t: t, state: fsm.NewGroup(1), want: make(map[fsm.TP][]fsm.Item)}
	r.limit = 20 << 10
	t.Cleanup(func() { r.Reset(0) })
	r.commit(fsm.Control(fsm.KindOpen, fsm.Open{CatalogIndex: 1, Topic: 1, Name: "a", Total: 2, Partitions: []int32{0, 1}}))
	return r
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) Entry(index uint64) ([]byte, error) {
	r.whole++
	return r.entries[index-1], nil
}

func (r *rig) EntryPart(index uint64, at int, into []byte) bool {
	copy(into, r.entries[index-1][at:])
	if r.flip > 0 {
		into[r.flip] ^= 1
	}
	return true
}

func (r *rig) commit(cmds ...fsm.Command) {
	entry := fsm.EncodeEntry(1, cmds)
	r.entries = append(r.entries, entry)
	applied, err := r.state.Apply(uint64(len(r.entries)), entry)
	r.must(err)

	r.Add(entry, applied)
	for _, it := range applied.Items {
		r.want[it.TP] = append(r.want[it.TP], it)
	}
}

func (r *rig) batch(producer int64, sequence int32) []byte {
	record := kmsg.Record{Value: []byte("value")}
	raw, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{TimestampMs: 1, Payload: record.AppendTo(nil)[4:]}}, producer, 0, sequence)
	r.must(err)
	return raw
}

// send commits entries with two batches for tpA and one for tpB. It returns how often Spill failed.
func (r *rig) send(entries int) (failures int) {
	b := r.batch(-1, -1)
	for range entries {
		r.commit(fsm.AppendCommand(tpA, b), fsm.AppendCommand(tpB, b), fsm.AppendCommand(tpA, b))
		if r.Spill() != nil {
			failures++
		}
	}
	return failures
}

func (r *rig) check(tp fsm.TP, after uint64, want []fsm.Item) {
	r.t.Helper()
	var got []fsm.Item
	for !r.EndsBy(tp, after) {
		refs, err := r.After(tp, after)
		r.must(err)
		for _, ref := range refs {
			it, err := ref.Read(r)
			r.must(err)
			got, after = append(got, it), it.Command.Index
		}
	}

	if len(want) == 0 || !reflect.DeepEqual(got, want) {
		r.t.Fatalf("%s: the %d items differ from the state machine's %d", tp, len(got), len(want))
	}
}

func TestIndexMovesToFilesAndFollowsTheLog(t *testing.T) {
	r := newRig(t)
	r.send(2000)
	names, err := os.ReadDir(r.dir)
	r.must(err)
	files := len(r.files)
	if r.inMemory > r.limit || files < 5 || len(names) > 0 {
		t.Fatalf("%d bytes in memory, %d files, %d with a name", r.inMemory, files, len(names))
	}
	r.check(tpA, 0, r.want[tpA])

	r.Trim(1502)
	r.check(tpB, 1501, r.want[tpB][1500:])
	if _, err := r.After(tpA, 1000); !errors.Is(err, ErrTrimmed) || r.EndsBy(tpA, 1000) {
		t.Errorf("before the first entry: %v", err)
	}
	if len(r.files) > files/2 || r.whole > 0 {
		t.Errorf("%d of %d files are left, and %d entries were read whole", len(r.files), files, r.whole)
	}

	r.Reset(5000)
	if r.EndsBy(tpA, 2001) || !r.EndsBy(tpA, 5000) {
		t.Error("the index must begin at a leader's snapshot")
	}
}

func TestFaultsOfTheDisk(t *testing.T) {
	r := newRig(t)
	r.dir = filepath.Join(r.dir, "later")
	if failures := r.send(500); failures == 0 || failures > 4 {
		t.Errorf("%d writes failed", failures)
	}
	r.must(os.Mkdir(r.dir, 0o700))
	r.send(500)

	for _, r.flip = range []int{9, kafkawire.BatchHeaderLen + 3} {
		r.check(tpA, 0, r.want[tpA])
	}

	first := r.partitions[tpA].blocks[0]
	_, err := first.file.WriteAt([]byte{0x7f}, first.at)
	r.must(err)
	if _, err := r.After(tpA, 0); err == nil || errors.Is(err, ErrTrimmed) {
		t.Errorf("a damaged index: %v", err)
	}
}

func TestMergedBatchWithADuplicate(t *testing.T) {
	r := newRig(t)
	for first := range int32(2) {
		var parts []*kafkawire.Part
		for _, sequence := range []int32{first, first + 1} {
			part, rejection := kafkawire.CheckPart(r.batch(fsm.ClientProducerBase, sequence), &kafkawire.Limits{MaxMergedBytes: kafkawire.MaxMergedBytes})
			if rejection != nil {
				t.Fatal(rejection)
			}
			parts = append(parts, &part)
		}
		cmd, _, err := fsm.MergedCommand(nil, tpA, parts)
		r.must(err)
		r.commit(cmd)
	}

	r.check(tpA, 0, r.want[tpA])
	if r.whole != 1 {
		t.Errorf("%d batches were rebuilt, want 1", r.whole)
	}
}

func TestMarker(t *testing.T) {
	r := newRig(t)
	writer := partlog.NewWriter(7)
	writer.Turn = 9
	items := []fsm.Item{{Item: partlog.Position{Offset: 1 << 40}.NewMarker(writer, partlog.Abort), TP: tpA,
		Command: fsm.LogPosition{Index: 2}, HashBefore: 5, NextBefore: partlog.Adopted(3), StableAfter: 4}}

	r.Add([]byte("entry"), fsm.Applied{Results: make([]fsm.Result, 1), Items: items})
	r.check(tpA, 0, items)
}

func FuzzRefs(f *testing.F) {
	seed := Ref{Command: fsm.LogPosition{Index: 1}, parts: make([]fsm.PartResult, 2)}
	f.Add(seed.appendTo(nil))
	f.Fuzz(func(t *testing.T, block []byte) {
		refs, _ := readRefs(block, tpA, 0)
		var encoded []byte
		for _, r := range refs {
			encoded = r.appendTo(encoded)
		}

		if again, err := readRefs(encoded, tpA, 0); err != nil || !reflect.DeepEqual(again, refs) {
			t.Errorf("%+v became %+v: %v", refs, again, err)
		}
	})
}

package fsm

import (
	"bytes"
	"testing"
)

func (m *machine) refuse(pid int64, seq, count int32) {
	m.t.Helper()
	m.applyOne(Control(KindRefusedBatch, RefusedBatch{TP: testTP, Producer: pid, Sequence: seq, Count: count}))
}

func TestAfterRefusedBatches(t *testing.T) {
	const pid = ClientProducerBase
	type batch struct{ seq, count int32 }
	for name, c := range map[string]struct {
		written, refused []batch
		taken            []int32 // of the sequences 0 to 9
	}{
		"none":                      {taken: []int32{0}},
		"the first":                 {refused: []batch{{0, 3}}, taken: []int32{0, 3}},
		"the first two":             {refused: []batch{{0, 3}, {3, 2}}, taken: []int32{0, 5}},
		"the first, and it again":   {refused: []batch{{0, 3}, {0, 1}}, taken: []int32{0, 1}},
		"the first is still due":    {refused: []batch{{3, 2}}, taken: []int32{0}},
		"the second is still due":   {refused: []batch{{0, 3}, {5, 2}}, taken: []int32{0, 3}},
		"a later one, as in Kafka":  {written: []batch{{0, 2}}, refused: []batch{{2, 3}}, taken: []int32{2}},
		"a repeat, by newer limits": {written: []batch{{0, 2}, {2, 2}}, refused: []batch{{0, 2}}, taken: []int32{4}},
	} {
		t.Run(name, func(t *testing.T) {
			m := openMachine(t)
			for _, b := range c.written {
				m.send(batchSpec{pid: pid, seq: b.seq, count: b.count})
			}
			for _, b := range c.refused {
				m.refuse(pid, b.seq, b.count)
			}
			for seq := range int32(10) {
				want := false
				for _, taken := range c.taken {
					want = want || taken == seq
				}
				for _, g := range []*Group{reload(t, m.Group), m.OnlyPartition(testTP)} {
					next := &machine{t: t, Group: g}
					if r := next.send(batchSpec{pid: pid + 1, seq: seq}); (r.Verdict == Appended) != (seq == 0) {
						t.Errorf("another producer, sequence %d: %+v", seq, r)
					}
					if r := next.send(batchSpec{pid: pid, seq: seq}); (r.Verdict == Appended) != want {
						t.Errorf("sequence %d: %+v", seq, r)
					}
				}
			}
		})
	}
}

// Late starts are in the state only until they are used, and there are never many.
func TestLateStartsInTheState(t *testing.T) {
	const pid = ClientProducerBase
	m := openMachine(t)
	m.refuse(pid, 0, 3)
	state := m.Encode()
	flagged := []byte{lateStartsFlag, 1, 0x80, 0x80, 0x80, 0x80, 0x80, 0x20, 0, 3, 0}
	if version := state[len(stateMagic)]; version != 9 || !bytes.Contains(state, flagged) {
		t.Errorf("version %d: %x", version, state)
	}
	m.send(batchSpec{pid: pid, seq: 3})
	if m.Encode()[len(stateMagic)] != accessStateVersion {
		t.Error("a late start that was used is kept")
	}
	for i := range int64(2 * maxLateStarts) {
		m.refuse(pid+1+i, 0, 1)
	}
	if m.Group = reload(t, m.Group); len(m.Partitions[testTP].lateStarts) != maxLateStarts {
		t.Errorf("%d late starts", len(m.Partitions[testTP].lateStarts))
	}
	if r := m.send(batchSpec{pid: pid + 1, seq: 1}); r.Verdict != Rejected {
		t.Errorf("a producer whose late start was dropped: %+v", r)
	}
	if r := m.send(batchSpec{pid: pid + 2*maxLateStarts, epoch: 1, seq: 1}); r.Verdict != Rejected {
		t.Errorf("the second batch of a producer that began again in its next epoch: %+v", r)
	}
	if r := m.send(batchSpec{pid: pid + 3*maxLateStarts, seq: 1}); r.Verdict != Rejected {
		t.Errorf("a new producer's second batch: %+v", r)
	}
}

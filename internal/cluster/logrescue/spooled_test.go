package logrescue

import (
	"errors"
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/spool"
)

func TestSpooledBatchesPrecedeTheLog(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	log := testLog{commands: []fsm.Command{fsm.Control(fsm.KindOpen, fsm.Open{Topic: orders.Topic, Name: "orders", Total: 1, Partitions: []int32{0}})}}
	for sequence := range int32(5) {
		log.commands = append(log.commands, fsm.AppendCommand(orders, batch(t, 7, sequence)))
	}

	files, err := spool.Open(t.TempDir())
	must(err)
	state := fsm.NewGroup(1)
	must(files.Save(t.Context(), spool.Entries{State: state, Last: 5, Entry: log.Entry}, []spool.Partition{{TP: orders}}))
	log.first, log.checkpoint = 5, 5

	losses := []fsm.Loss{{TP: orders, From: 1, To: 5}}
	r, err := newReader(t.Context(), log, log.first, 6, losses)
	must(err)
	r.spooled = spooled{losses: losses, first: log.first, open: func(tp fsm.TP, from int64) (*spool.Reader, error) {
		return files.Read(from, state.Partitions[tp])
	}}
	if first, err := r.spooled.reach(); first != 2 {
		t.Errorf("the node reaches back to entry %d: %v", first, err)
	}

	var got []string
	for err == nil {
		var all []found
		all, err = r.read()
		for _, f := range all {
			got = append(got, describe(f))
		}
	}
	if !errors.Is(err, errEnd) || strings.Join(got, " ") != "1@1 2@2 3@3 4@4" {
		t.Errorf("found %v: %v", got, err)
	}
}

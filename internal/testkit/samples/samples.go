// Package samples has a sample of each kind of item that the state machine emits. Every package
// that handles items tests with all of them, so none can forget a new kind.
package samples

import (
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// commands return, by kind, what makes an open partition gain such an item. They can be repeated.
var commands = map[partlog.Kind]func(*testing.T, fsm.TP) []fsm.Command{
	partlog.Records: func(t *testing.T, tp fsm.TP) []fsm.Command {
		record := kafkawire.Record{TimestampMs: time.Now().UnixMilli(), Payload: []byte("\x02k\x02v\x00")}
		b, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{record, record, record}, -1, -1, -1)
		if err != nil {
			t.Fatal(err)
		}
		return []fsm.Command{fsm.AppendCommand(tp, b)}
	},
}

// EachKind runs a subtest for each committed kind, with commands that make a log in which the kind
// stands first, last, and before and behind records.
func EachKind(t *testing.T, tp fsm.TP, test func(t *testing.T, kind partlog.Kind, cmds []fsm.Command)) {
	for kind := range partlog.Kinds {
		if !kind.Committed() {
			continue
		}
		t.Run(kind.String(), func(t *testing.T) {
			if commands[kind] == nil {
				t.Fatal("package samples has no commands for this kind of item")
			}
			var cmds []fsm.Command
			for _, k := range []partlog.Kind{kind, partlog.Records, kind} {
				cmds = append(cmds, commands[k](t, tp)...)
			}
			test(t, kind, cmds)
		})
	}
}

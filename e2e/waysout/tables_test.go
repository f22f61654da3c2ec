//go:build e2e

package waysout

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/e2e/harness"
)

// runTables starts Kafka Streams, goka and Debezium's schema history with the local state of that name. Each must have the given
// count, and adds to it. runTables stops them, and reports whether all were right.
func (r *run) runTables(start, state string, has, adds int) bool {
	r.t.Helper()
	input := append(slices.Repeat([]string{"add"}, adds), start)
	r.write("streams-in", 0, input...)
	r.write("goka-in", 0, input...)
	dir := filepath.Join(r.launch.dir, "state-"+state)
	readers := []*application{
		r.launch.java("streams-"+start, "streams", filepath.Join(dir, "streams")),
		r.launch.gokaProcessor("goka-"+start, filepath.Join(dir, "goka")),
		r.launch.java("debezium-"+start, "debezium", has, adds),
	}

	ctx, right := r.patiently(), true
	for _, a := range readers {
		right = r.expect(wantState(ctx, a, has+adds)) && right
	}
	r.stop(readers...)
	return right
}

// wantState also fails for an application that repeats an earlier question, because it has then lost its offsets.
func wantState(ctx context.Context, a *application, want int) error {
	if err := a.awaitEvents(ctx, "state", 1); err != nil {
		return err
	}
	answer := a.events("state")[0]
	if question := answer.words[1]; answer.number(0) != int64(want) || !strings.HasSuffix(a.name, question) {
		return fmt.Errorf("%s counts %s at the question %q, want %d at its own", a.name, answer.words[0], question, want)
	}
	return nil
}

// awaitGokaOffset waits for the broker's copy of goka's offset. That copy may be 10 s old, and goka would count records twice.
func (r *run) awaitGokaOffset() {
	end := r.logEnds("goka-in")[0]
	harness.WaitFor(r.t, "goka's offset on the broker", patience, func(ctx context.Context) error {
		offsets, err := harness.CommittedOffsets(ctx, r.broker.Addr(), "goka", "goka-in", 1)
		if err == nil && offsets[0] != end {
			return fmt.Errorf("it is %d, want %d", offsets[0], end)
		}
		return err
	})
}

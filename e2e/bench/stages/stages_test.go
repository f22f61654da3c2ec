package stages

import (
	"bytes"
	"errors"
	"maps"
	"runtime/trace"
	"strings"
	"testing"
	"time"

	xtrace "golang.org/x/exp/trace"
)

func TestWalkFollowsHandOffsBackToTheSocket(t *testing.T) {
	reader := &goroutine{name: "reader", changes: []change{
		{at: 30, state: xtrace.GoRunnable, woken: true},
		{at: 31, state: xtrace.GoRunning},
		{at: 40, state: xtrace.GoWaiting}}}
	writer := &goroutine{name: "writer", changes: []change{
		{at: 5, state: xtrace.GoWaiting},
		{at: 35, state: xtrace.GoRunnable, woken: true, by: reader},
		{at: 40, state: xtrace.GoRunning},
		{at: 42, state: xtrace.GoSyscall, call: "fdatasync"},
		{at: 90, state: xtrace.GoRunning}}}
	n := &Node{holds: []hold{{0, 18}, {42, 90}}}

	got := map[string]int64{}
	for _, s := range n.walk(following, 10, &mark{at: 100, in: writer}, socket) {
		got[s.name] += s.to - s.from
	}
	want := map[string]int64{held: 8, socket: 12, "hand-off to reader": 1, "reader runs": 4, "hand-off to writer": 5,
		"writer runs": 12, "`fdatasync` in writer": 48}
	if !maps.Equal(got, want) {
		t.Errorf("steps %v, want %v", got, want)
	}
}

// tracedRecord plays both nodes in this process.
func tracedRecord(t *testing.T) (Cluster, Record) {
	t.Helper()
	var raw bytes.Buffer
	if err := trace.Start(&raw); err != nil {
		t.Fatal(err)
	}
	r := Record{Partition: 4, Offset: 70, Due: time.Now().Add(-2 * time.Second), Written: time.Now().Add(-time.Second)}
	for _, m := range [][2]string{{"proposed", "99"}, {"sent", "1 7 2"}, {"stored", "1 7"}, {"confirmed", "1 7 2"},
		{"committed", "99 1 7 4 70"}, {"responds", "1"}} {
		trace.Log(t.Context(), m[0], m[1])
	}
	trace.Stop()
	r.Read = time.Now().Add(time.Second)
	r.Consumed = r.Due.Add(time.Minute)

	n, err := Read(&raw)
	if err != nil {
		t.Fatal(err)
	}
	return Cluster{1: n, 2: n}, r
}

func TestStepsAddUpToTheRecordsTime(t *testing.T) {
	cluster, r := tracedRecord(t)
	column, err := cluster.Column("one", []Record{r})
	if err != nil {
		t.Fatal(err)
	}
	if table := Table([]Column{column}, 5); !strings.HasSuffix(table, "| Producer to consumer | all | 60000000 |\n") {
		t.Errorf("the steps do not make a minute:\n%s", table)
	}
}

func TestRecordsThatAreNotInTheTraces(t *testing.T) {
	cluster, r := tracedRecord(t)
	other := r
	other.Offset++
	if _, err := cluster.Column("", []Record{r, other, other}); !errors.Is(err, errIncomplete) {
		t.Errorf("with one of three records: %v", err)
	}
}

package growth

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const heapGoal = "go_memstats_next_gc_bytes"

// healthyRun is two hours of a cluster that retains what it must, with a sample for each minute. Every second sample
// meets a busy moment. change makes each sample wrong.
func healthyRun(change func(*Sample)) *Run {
	rates := Work{Records: 1, Commits: 10, Transactions: 0.2, Connections: 0.25, Groups: 0.1}
	run := &Run{Seconds: 7200, Nodes: 1, Rates: rates, Outcome: &Outcome{Acknowledged: 20000}}
	for minute := 1; minute <= 120; minute++ {
		seconds, busy := float64(60*minute), float64(minute%2)
		w := cost{}.plus(seconds, cost{Work: rates}).Work
		batches := w.Records + w.Connections + 4*w.Transactions
		entries := batches + w.Commits + 3*w.Transactions + 4*w.Groups
		logBytes := 220*(entries-w.Commits) + 100*w.Commits
		state := 350*w.Connections + 700*w.Groups

		s := Sample{
			Seconds: seconds, Work: w,
			Metrics: map[int]map[string]float64{1: {
				heapGoal:        2 * (10*mib + logBytes + 150*entries + 40*batches + state + busy*30*mib),
				"go_goroutines": 200 + busy*300, "process_open_fds": 70 + busy*100, "lockstep_raft_term": 6,
				"lockstep_state_memory_bytes": state, "lockstep_raft_last_index": entries, "lockstep_raft_log_bytes": logBytes,
			}},
			Sizes: map[string]float64{
				"node1/lockstep.log": 9000, "node1/data/bindings.db": 24576, "node1/data/raft/group-0/wal/1.wal": 32 * mib,
				"kafka1/broker.log": 190000, "kafka1/data/soak-events-0": 160 * batches, "kafka1/data/__cluster_metadata-0": 144 * seconds,
				"backup": 200 * seconds,
			},
		}
		change(&s)
		run.Samples = append(run.Samples, s)
	}
	return run
}

func wantProblems(t *testing.T, run *Run, want ...string) {
	t.Helper()
	got := Judge(run).Problems
	if !slices.EqualFunc(got, want, strings.Contains) {
		t.Errorf("the problems are %q, want %q", got, want)
	}
}

func TestRetainedDataPasses(t *testing.T) {
	wantProblems(t, healthyRun(func(*Sample) {}))
}

func TestEachLeakFailsItsFigure(t *testing.T) {
	for figure, leak := range map[string]func(*Sample){
		// Release 1.2.0 kept 740 bytes on the leader for each commit, where the healthy run has 250.
		"live heap":               func(s *Sample) { s.Metrics[1][heapGoal] += 2 * (740 - 250) * s.Work.Commits },
		"goroutines":              func(s *Sample) { s.Metrics[1]["go_goroutines"] += s.Work.Groups },
		"open files":              func(s *Sample) { s.Metrics[1]["process_open_fds"] += s.Seconds / 60 },
		"replicated state":        func(s *Sample) { s.Metrics[1]["lockstep_state_memory_bytes"] += 50 * s.Work.Commits },
		"1: Raft entries":         func(s *Sample) { s.Metrics[1]["lockstep_raft_last_index"] += 2 * s.Seconds },
		"bytes of Raft entries":   func(s *Sample) { s.Metrics[1]["lockstep_raft_log_bytes"] += 100 * s.Work.Commits },
		"log, without pauses":     func(s *Sample) { s.Sizes["node1/lockstep.log"] += 100 * s.Work.Records },
		"data_dir, Raft segments": func(s *Sample) { s.Sizes["node1/data/raft/group-0/wal/2.wal"] = 4 * kib * s.Work.Commits },
		"data_dir, snapshots":     func(s *Sample) { s.Sizes["node1/data/raft/group-0/snapshots/1/state.bin"] = 4 * kib * s.Seconds },
		"data_dir, unnamed files": func(s *Sample) { s.Sizes["node1/data/unnamed"] = 8 * kib * s.Seconds },
		"data_dir, other files":   func(s *Sample) { s.Sizes["node1/data/new-kind-of-file"] = 200 * s.Work.Transactions },
		"broker's topics":         func(s *Sample) { s.Sizes["kafka1/data/soak-events-0"] *= 2 },
		"broker's other data":     func(s *Sample) { s.Sizes["kafka1/data/lockstep-scratch-0"] = 300 * s.Work.Connections },
		// Release 1.2.0 made Kafka log a denial for each listing and hidden topic. A third of them go to each broker.
		"broker's log": func(s *Sample) { s.Sizes["kafka1/broker.log"] += 250 * s.Work.Connections / 3 },
		"backup store": func(s *Sample) { s.Sizes["backup"] += s.Seconds / 10 * s.Work.Groups * 10 },
	} {
		t.Run(figure, func(t *testing.T) { wantProblems(t, healthyRun(leak), figure+" grows too fast") })
	}
}

func TestHeapThatIsLevelAtTheMemoryLimitFails(t *testing.T) {
	wantProblems(t, healthyRun(func(s *Sample) { s.Metrics[1][heapGoal] = 896 * mib }), "live heap is above its ceiling")
}

func TestBusyMachineFailsNothing(t *testing.T) {
	wantProblems(t, healthyRun(func(s *Sample) {
		elections, pauses := s.Seconds/60, 200*s.Seconds
		s.Metrics[1]["lockstep_raft_term"] += elections
		s.Sizes["node1/lockstep.log"] += 2*kib*elections + pauses
		s.Logged = map[int]map[string]float64{1: {"[WARN]  lockstep.cluster: this process was paused (stopped)": pauses}}
		s.Failed.Commits = s.Work.Commits / 2
		if int(s.Seconds)%420 == 0 {
			s.Metrics = nil
		}
	}))
}

func TestWarmingUpDoesNotCount(t *testing.T) {
	wantProblems(t, healthyRun(func(s *Sample) { s.Metrics[1]["go_goroutines"] += min(s.Seconds, 3600) }))
}

func TestRunThatShowsTooLittleFails(t *testing.T) {
	wantProblems(t, healthyRun(func(s *Sample) { s.Failed.Groups = s.Work.Groups }), "only 0 of 360 planned new groups")
	wantProblems(t, healthyRun(func(s *Sample) { s.Sizes["backup"] = 5000 }), "the backup stored nothing")
	wantProblems(t, healthyRun(func(s *Sample) { delete(s.Sizes, "node1/lockstep.log") }), "log, without pauses is missing")
	wantProblems(t, healthyRun(func(s *Sample) {
		if s.Seconds > 5400 {
			delete(s.Metrics[1], "go_goroutines")
		}
	}), "goroutines is missing")
}

func TestOnlyCheckedRecordsPass(t *testing.T) {
	run := healthyRun(func(*Sample) {})
	run.Outcome.Findings = []string{"a record is lost"}
	wantProblems(t, run, "a record is lost")

	run.Outcome = nil
	wantProblems(t, run, "the run has not ended")
}

func fileOf(t testing.TB, run *Run) []byte {
	lines := []Line{{Plan: &run.Plan}}
	for i := range run.Samples {
		lines = append(lines, Line{Sample: &run.Samples[i]})
	}

	var file bytes.Buffer
	for _, line := range append(lines, Line{Outcome: run.Outcome}) {
		if err := json.NewEncoder(&file).Encode(line); err != nil {
			t.Fatal(err)
		}
	}
	return file.Bytes()
}

func TestReportNeedsOnlyTheFile(t *testing.T) {
	whole := fileOf(t, healthyRun(func(s *Sample) { s.Metrics[1]["go_goroutines"] += s.Seconds / 120 }))
	for _, test := range []struct {
		file []byte
		want string
	}{
		{whole, "The soak has passed. Each of 20000"},
		{whole, "node 1: goroutines 230 258 30 0 50 within its margin"},
		{whole[:len(whole)-5], "the run has not ended"},
		{append([]byte("text\n"), whole...), "line 1 of the samples"},
		{nil, "no plan or no sample"},
	} {
		name := filepath.Join(t.TempDir(), "samples.jsonl")
		if err := os.WriteFile(name, test.file, 0o644); err != nil {
			t.Fatal(err)
		}

		var out strings.Builder
		err := Report(&out, name)
		if got := strings.Join(strings.Fields(fmt.Sprint(out.String(), err)), " "); !strings.Contains(got, test.want) {
			t.Errorf("the report lacks %q:\n%s%v", test.want, &out, err)
		}
	}
}

package report

import (
	"reflect"
	"strings"
	"testing"
)

func TestResume(t *testing.T) {
	fresh := func() *Run { return &Run{Build: "one", Rounds: 5, Span: 3, Standard: true} }
	rows, _ := Select(Rows(3), "", false)
	broken, dir := fresh(), t.TempDir()
	broken.Add(FirstRow, Lockstep, Sample{MiB: 1})
	for _, row := range rows[1:] {
		broken.Done = append(broken.Done, row.ID)
	}
	if err := broken.Save(dir); err != nil {
		t.Fatal(err)
	}

	for name, change := range map[string]func(*Run){
		"nothing":     func(*Run) {},
		"the build":   func(r *Run) { r.Build = "two" },
		"the machine": func(r *Run) { r.Machine = "faster" },
		"the method":  func(r *Run) { r.Standard = false },
	} {
		r := fresh()
		change(r)
		if err := r.Resume(dir); err != nil || r.Complete() || len(r.Pending(rows)) != 1 {
			t.Fatalf("complete: %t, with %d rows pending: %v", r.Complete(), len(r.Pending(rows)), err)
		}
		if r.Lacks(rows[0], Lockstep, Variant{}, 0) || !r.Lacks(rows[0], Lockstep, Variant{}, 1) || !r.Lacks(rows[0], Native, Variant{}, 0) {
			t.Error("it does not continue after the last sample")
		}

		r.Done = append(r.Done, FirstRow)
		if r.Complete() != (name == "nothing") {
			t.Errorf("%s has changed, and complete is %t", name, r.Complete())
		}
	}

	if (&Run{Rounds: 5, Span: 1}).Resume(dir) == nil || fresh().Resume(t.TempDir()) == nil {
		t.Error("a run with another span, or none, is continued")
	}
}

func TestVariants(t *testing.T) {
	const word = "tmpfs=raft,bin=/x,raft.groups=1,GOGC=50"
	got, err := ParseVariants("tmpfs=all " + word)
	want := []Variant{AllOnTmpfs, {Name: word, RaftOnTmpfs: true, Bin: "/x", Settings: []string{"raft.groups=1"}, Env: []string{"GOGC=50"}}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	for _, bad := range []string{"tmpfs=1", "bin=x", "raft.groups", "=", "tmpfs=all,"} {
		if _, err := ParseVariants(bad); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}

	r := example()
	r.Add(FirstRow, AllOnTmpfs.Of(Lockstep), Sample{MiB: 60, P99: 7})
	hasLines(t, r.Variants(), "| window64 | Lockstep tmpfs=all | 60.0 | 60.0 MiB/s | 2.00 | – | 7.00 | – | – | – | – | – |")
	if r.Table() != example().Table() || example().Variants() != "" {
		t.Error("variants and the sides as they are get mixed")
	}
}

func TestForecastMayErrByTwoEitherWay(t *testing.T) {
	for foretold, met := range map[float64]string{-1: none, 4: "**no**", 5: "yes", 20: "yes", 21: "**no**"} {
		r, s := &Run{}, Sample{}
		s.SetForecast(foretold, 10)
		r.Add("restore", Lockstep, s)
		hasLines(t, r.Goals(), "| restore | Estimated time divided by actual time, for a restore | 0.5 to 2 × | "+met+" |")
	}
}

func TestLatencyIsNotInTheMedianOverFlushed(t *testing.T) {
	r := &Run{}
	r.Add(largeRow, Lockstep, Sample{MiB: 2, P99: 1})
	r.Add(largeRow, Flushed, Sample{MiB: 1, P99: 9})
	hasLines(t, r.Goals(),
		"| median over flushed | Median of the producers' throughput rows (ratio: to the flushed native cluster) | ≥ 2 | yes |")
}

func TestColdRowsAreNamed(t *testing.T) {
	warm, cold := Sample{MiB: 1, AllCompilersCPU: RestingCompilers / 2}, Sample{MiB: 1, AllCompilersCPU: RestingCompilers}
	r := &Run{}
	for _, s := range []Sample{warm, warm, cold} {
		r.Add(FirstRow, Lockstep, s)
	}
	for _, s := range []Sample{warm, cold, cold} {
		r.Add(largeRow, Native, s)
		r.Add("refill", Native, s)
	}
	if got := r.Headlines(); !strings.Contains(got, "uncertain: `large`.") {
		t.Errorf("only the row large should be named:\n%s", got)
	}
}

package report

import (
	"encoding/xml"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// example has a goal that is met, one that is missed, and sides without samples.
func example() *Run {
	r := &Run{Machine: "two cores", Rounds: 3, Span: 3}
	add := func(row, side, figure string, with Sample, vs ...float64) {
		for _, v := range vs {
			s := Sample{figure: v}
			for name, v := range with {
				s[name] = v
			}
			r.Add(row, side, s)
		}
	}
	add(FirstRow, Lockstep, MiB, Sample{Batch: 900, NodeCost: 20, ProxyCost: 15, Peak: 300}, 30, 90, 10)
	add(FirstRow, Native, MiB, Sample{Batch: 400, NodeCost: 35}, 20, 19, 21)
	add(FirstRow, Flushed, MiB, nil, 5)
	add(largeRow, Lockstep, MiB, Sample{Peak: 1100}, 79.9)
	add(largeRow, Native, MiB, nil, 100)
	add(largeRow, Flushed, MiB, nil, 79.9)
	add("large-one", Lockstep, MiB, nil, 900)
	add("large-one", Flushed, MiB, nil, 1)
	add("latency", Lockstep, P50, Sample{P99: 90}, 4)
	add("latency", Native, P50, Sample{P99: 10}, 2)
	add("apart200", Lockstep, P50, Sample{P99: 90}, 4)
	add("apart200", Native, P50, Sample{P99: 10}, 2)
	add("far", Lockstep, P50, nil, 7)
	add("sessions", Lockstep, Bytes, nil, 300)
	add("sessions", Plain, Bytes, nil, 200)
	add("catch-up", Lockstep, Wait, nil, 16)
	return r
}

func hasLines(t *testing.T, text string, lines ...string) {
	t.Helper()
	for _, want := range lines {
		if !slices.Contains(strings.Split(text, "\n"), want) {
			t.Errorf("%q is not a line of\n%s", want, text)
		}
	}
}

func TestMedian(t *testing.T) {
	if odd, even := Median([]float64{9, 1, 2}), Median([]float64{4, 1, 2, 9}); odd != 2 || even != 3 || !math.IsNaN(Median(nil)) {
		t.Errorf("medians %v, %v, %v", odd, even, Median(nil))
	}
}

func TestTable(t *testing.T) {
	hasLines(t, example().Table(),
		"| Workload | Batch in bytes: Lockstep, native | Unit | Lockstep | Native cluster | Native, flushed | One plain broker | Ratio |",
		"| 64 producers, 100 B, 64 records in flight each | 900, 400 | MiB/s | 30.0 | 20.0 | 5.00 | – | 1.50 |",
		"| 8 producers, 1 KiB, 2,048 in flight each | – | MiB/s | 79.9 | 100 | 79.9 | – | 0.80 |",
		// An extra row does not count for the median.
		"| Median of these rows, against `flush.messages=1` | – |  | – | – | – | – | 3.50 |",
		"| 1,000 single records a second: p50 | – | ms | 4.00 | 2.00 | – | – | 2.00 |",
		"| 1,000 single records a second: p99 | – | ms | 90.0 | 10.0 | – | – | 9.00 |",
		"| The same, over that without a far machine | – | ms | 7.00 | – | – | – | 1.75 |",
		"| A consumer of 600 idle partitions: traffic for each record | – | B | 300 | – | – | 200 | 1.50 |",
		"| A node that was away for 60 s under half of the first row's load catches up | – | s | 16.0 | – | – | – | – |",
		"| Most memory of a node in any row | – | MiB | 1100 | – | – | – | – |")
	hasLines(t, example().Sizing(), "| Small (the first row) | 900 | 20.0 | 15.0 | 50.0 | 35.0 |")
	if details := example().Details(); !strings.Contains(details, "| window64 | Lockstep | 3 | 10.0 to 90.0 MiB/s | – | 900 |") {
		t.Errorf("no range of the first row in\n%s", details)
	}
}

func TestBesideOneBroker(t *testing.T) {
	r := example()
	if table := r.BesideOneBroker(); table != "" {
		t.Errorf("the plain broker has no throughput or latency, but the table is\n%s", table)
	}

	r.Add(FirstRow, Plain, Sample{MiB: 60, NodeCost: 8})
	r.Add("latency", Plain, Sample{P50: 0.5})
	hasLines(t, r.BesideOneBroker(),
		"| Median latency at 1,000 single records a second | ms | 0.50 | 4.00 | 8.00 |",
		"| Throughput of 64 producers with small batches | MiB/s | 60.0 | 30.0 | 0.50 |",
		"| CPU of one machine for each MiB/s of small batches | thousandths of a core | 8.00 | 20.0 | 2.50 |")
}

// A line whose row lacks the plain broker would be missing from every run.
func TestPlainBrokerTakesPartInItsRows(t *testing.T) {
	for _, l := range oneBrokerLines {
		if !slices.ContainsFunc(Rows(3), func(r Row) bool { return r.ID == l.row && !r.Extra && strings.Contains(r.Sides, Plain) }) {
			t.Errorf("a whole run does not measure the plain broker in the row %q", l.row)
		}
	}
}

func TestGoals(t *testing.T) {
	hasLines(t, example().Goals(),
		"| window64 | mib_per_second | ≥ 3 | **no** |",
		"| large | mib_per_second | ≥ 0.8 | **no** |", // rounding meets no goal
		"| median over flushed | mib_per_second | ≥ 2 | yes |",
		"| far | p50_ms over apart200 | ≤ 1.5 | **no** |",
		"| sessions | bytes_per_record | ≤ 2 | yes |",
		"| catch-up | wait_seconds | ≤ 15 s | **no** |",
		"| any | peak_mib | ≤ 1024 MiB | **no** |")
}

func TestTableBesideAnOlderBuild(t *testing.T) {
	r := &Run{}
	for _, round := range [][2]float64{{6, 2}, {1, 1}, {90, 10}, {4, 2}, {12, 3}} {
		r.Add(smallestRow, Lockstep, Sample{MiB: round[0]})
		r.Add(smallestRow, Older, Sample{MiB: round[1]})
	}
	hasLines(t, r.Table(), "| Workload | Batch in bytes: Lockstep, native | Unit | Lockstep | Older build | Ratio to older (middle half) | Ratio |",
		"| The same with 4 in flight | – | MiB/s | 6.00 | 2.00 | 3.00 (2.00 to 4.00) | – |")
}

func TestChart(t *testing.T) {
	var svg struct {
		Bars []struct {
			Width float64 `xml:"width,attr"`
			Fill  string  `xml:"fill,attr"`
		} `xml:"rect"`
	}
	if err := xml.Unmarshal([]byte(example().Chart()), &svg); err != nil {
		t.Fatal(err)
	}
	var widths []float64
	var fills []string
	for _, bar := range svg.Bars[1:] { // after the background
		widths, fills = append(widths, bar.Width), append(fills, bar.Fill)
	}
	// The last is cut off. More time is worse, more throughput better.
	if !slices.Equal(widths, []float64{150, 80, 200, barsWidth}) || !slices.Equal(fills, []string{ahead, behind, behind, behind}) {
		t.Errorf("bars of %v in %v", widths, fills)
	}
}

func TestSelect(t *testing.T) {
	ids := func(pattern string) (ids []string) {
		rows, _ := Select(Rows(3), pattern, false)
		for _, r := range rows {
			ids = append(ids, r.ID)
		}
		return ids
	}
	for pattern, want := range map[string][]string{"idle": {"idle"}, "window.*|large": {FirstRow, smallestRow, largeRow},
		"large|large-48": {largeRow, "large-48"}, "1 KiB": {"perf-test", largeRow, "transactions"}} {
		if got := ids(pattern); !slices.Equal(got, want) {
			t.Errorf("%q selects %v, want %v", pattern, got, want)
		}
	}
	if whole := ids(""); !slices.Contains(whole, "kill") || slices.Contains(whole, "large-48") {
		t.Errorf("a whole run has %v", whole)
	}
	for _, pattern := range []string{"(", "no such row"} {
		if _, err := Select(Rows(3), pattern, true); err == nil {
			t.Errorf("%q is accepted", pattern)
		}
	}
}

// The page is drawn from saved samples, of the newest run, and only of a whole one.
func TestPublish(t *testing.T) {
	data, docs := t.TempDir(), t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	manual := map[string]string{}
	for _, page := range []string{figuresPage, goalsPage} {
		text, err := os.ReadFile(filepath.Join("../../../docs", page))
		must(err)
		manual[page] = string(text)
		must(os.Mkdir(filepath.Join(docs, filepath.Dir(page)), 0o755))
		must(os.WriteFile(filepath.Join(docs, page), text, 0o644))
	}
	must(os.Mkdir(filepath.Join(docs, "images"), 0o755))
	r := example()
	r.Samples[FirstRow][Lockstep][0].Set(Parts, math.NaN()) // JSON has no such number
	must(r.Save(filepath.Join(data, "1")))
	r.Whole = true
	must(r.Save(filepath.Join(data, "2")))

	partial, err := Read(filepath.Join(data, "1"))
	must(err)
	if partial.Publish(docs) == nil {
		t.Error("a partial run is published")
	}
	newest, err := Read(data)
	must(err)
	must(newest.Publish(docs))
	must(newest.Publish(docs))
	for page, table := range map[string]string{figuresPage: r.Table(), goalsPage: r.Goals()} {
		got, err := os.ReadFile(filepath.Join(docs, page))
		must(err)
		before, _, _ := strings.Cut(manual[page], pageBegin)
		_, after, _ := strings.Cut(manual[page], pageEnd)
		if text := string(got); strings.Count(text, table) != 1 || !strings.HasPrefix(text, before) || !strings.HasSuffix(text, after) {
			t.Errorf("%s is now\n%s", page, text)
		}
	}
	if chart, err := os.ReadFile(filepath.Join(docs, "images", chartFile)); string(chart) != r.Chart() {
		t.Errorf("the chart is %q, %v", chart, err)
	}
}

package report

import (
	"encoding/xml"
	"maps"
	"math"
	"os"
	"path/filepath"
	"regexp"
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
			maps.Copy(s, with)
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
		"| Measurement | Batch in bytes: Lockstep, native | Unit | Lockstep | Native cluster | Native, flushed | One plain broker | Ratio |",
		"| Throughput of small batches: 64 producers, 100 B records, 64 in flight each | 900, 400 | MiB/s | 30.0 | 20.0 | 5.00 | – | 1.50 |",
		"| Throughput of large batches: 8 producers, 1 KiB records, 2,048 in flight each | – | MiB/s | 79.9 | 100 | 79.9 | – | 0.80 |",
		// An extra row does not count for the median.
		"| Median of the producers' throughput rows (ratio: to the flushed native cluster) | – |  | – | – | – | – | 3.50 |",
		"| Median latency at 1,000 single records a second | – | ms | 4.00 | 2.00 | – | – | 2.00 |",
		"| p99 latency at 1,000 single records a second | – | ms | 90.0 | 10.0 | – | – | 9.00 |",
		"| Median latency with one follower 20 ms away (ratio: to all machines 2 ms apart) | – | ms | 7.00 | – | – | – | 1.75 |",
		"| Traffic for each record to a consumer of 600 idle partitions (ratio: to one plain broker) | – | B | 300 | – | – | 200 | 1.50 |",
		"| Catch-up time of a node that was down for 60 s, at half the throughput of small batches | – | s | 16.0 | – | – | – | – |",
		"| Peak memory of a node in any workload | – | MiB | 1100 | – | – | – | – |")
	hasLines(t, example().Sizing(), "| Small | 900 | 20.0 | 15.0 | 50.0 | 35.0 |")
	if details := example().Details(); !strings.Contains(details, "| window64 | Lockstep | 3 | 10.0 to 90.0 MiB/s | – | 900 |") {
		t.Errorf("no range of the first row in\n%s", details)
	}
}

// A headline that names no line of a whole run would be missing from the manual.
func TestHeadlines(t *testing.T) {
	r := &Run{Span: 3}
	for _, row := range Keep(Rows(r.Span), func(row Row) bool { return !row.Extra }) {
		r.Add(row.ID, Lockstep, Sample{MiB: 3, P50: 3, P99: 3, Delivery: 3, Wait: 3})
		r.Add(row.ID, Native, Sample{MiB: 2, P50: 2, P99: 2, Delivery: 2, Wait: 2})
	}

	table := r.Headlines()
	if n := strings.Count(table, " | 3.00 | 2.00 | – | 1.50 |\n"); n != len(headlines) {
		t.Errorf("%d of %d headlines are in\n%s", n, len(headlines), table)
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
		"| window64 | Throughput of small batches: 64 producers, 100 B records, 64 in flight each | ≥ 3 | **no** |",
		"| large | Throughput of large batches: 8 producers, 1 KiB records, 2,048 in flight each | ≥ 0.8 | **no** |", // rounding meets no goal
		"| median over flushed | Median of the producers' throughput rows (ratio: to the flushed native cluster) | ≥ 2 | yes |",
		"| far | Median latency with one follower 20 ms away (ratio: to all machines 2 ms apart) | ≤ 1.5 | **no** |",
		"| sessions | Traffic for each record to a consumer of 600 idle partitions (ratio: to one plain broker) | ≤ 2 | yes |",
		"| catch-up | Catch-up time of a node that was down for 60 s, at half the throughput of small batches | ≤ 15 s | **no** |",
		"| any | Peak memory of a node in any workload | ≤ 1024 MiB | **no** |")
}

func TestTableBesideAnOlderBuild(t *testing.T) {
	r := &Run{}
	for _, round := range [][2]float64{{6, 2}, {1, 1}, {90, 10}, {4, 2}, {12, 3}} {
		r.Add(smallestRow, Lockstep, Sample{MiB: round[0]})
		r.Add(smallestRow, Older, Sample{MiB: round[1]})
	}
	hasLines(t, r.Table(),
		"| Measurement | Batch in bytes: Lockstep, native | Unit | Lockstep | Older build | Ratio to older (middle half) | Ratio |",
		"| Throughput of the smallest batches: 64 producers, 100 B records, 4 in flight each | – | MiB/s |"+
			" 6.00 | 2.00 | 3.00 (2.00 to 4.00) | – |")
}

func TestChart(t *testing.T) {
	var svg struct {
		Bars []struct {
			Width float64 `xml:"width,attr"`
			Fill  string  `xml:"fill,attr"`
		} `xml:"rect"`
		Paths []struct {
			Class string `xml:"class,attr"`
		} `xml:"path"`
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

	var classes []string
	for _, path := range svg.Paths {
		classes = append(classes, path.Class)
	}
	// Each panel ends with its dashed line, which has no class.
	if !slices.Equal(classes, []string{"", "cut", ""}) {
		t.Errorf("the paths have the classes %q, but only the last bar is cut", classes)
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
		"large|large-48": {largeRow, "large-48"}, "1 KiB": {"perf-test", "java-lz4", "java-zstd", largeRow, "transactions"}} {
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
	data, docs := t.TempDir(), filepath.Join(t.TempDir(), "docs")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	manual := map[string]string{}
	for _, page := range []string{figuresPage, resultsPage} {
		text, err := os.ReadFile(filepath.Join("../../../docs", page))
		must(err)
		manual[page] = string(text)
		must(os.MkdirAll(filepath.Join(docs, filepath.Dir(page)), 0o755))
		must(os.WriteFile(filepath.Join(docs, page), text, 0o644))
	}
	must(os.Mkdir(filepath.Join(docs, "images"), 0o755))
	r := example()
	r.Add(FirstRow, Plain, Sample{MiB: 60})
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
	generated := regexp.MustCompile(`(?s)from here -->.*?` + sectionEnd)
	for _, s := range r.sections() {
		got, err := os.ReadFile(filepath.Join(docs, s.page))
		must(err)
		text := string(got)
		if strings.Count(text, s.text) != 1 || generated.ReplaceAllString(text, "") != generated.ReplaceAllString(manual[s.page], "") {
			t.Errorf("%s must have %s once, and keep its prose:\n%s", s.page, s.name, text)
		}
	}
	if chart, err := os.ReadFile(filepath.Join(docs, "images", chartFile)); string(chart) != r.Chart() {
		t.Errorf("the chart is %q, %v", chart, err)
	}
}

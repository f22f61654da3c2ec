package report

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Sample is one measurement of a row at one side. A figure that was not measured is absent.
type Sample map[string]float64

// The figures of a sample. CPU is in cores, of all three machines together.
const (
	MiB             = "mib_per_second" // of values
	Records         = "records_per_second"
	P50             = "p50_ms"
	P99             = "p99_ms"
	Delivery        = "delivery_p50_ms" // from when a record is due until a consumer has it
	Transaction     = "transaction_p50_ms"
	Wait            = "wait_seconds"
	Bytes           = "bytes_per_record"
	Kept            = "kept_percent" // of a rate
	IdleCPU         = "idle_percent"
	Resident        = "resident_mib"
	Peak            = "peak_mib" // of the largest node
	Batch           = "batch_bytes"
	BatchRecords    = "batch_records"
	Requests        = "client_requests_per_second"
	BrokerRequests  = "broker_requests_per_second" // Produce, and the followers' Fetch
	RaftEntries     = "raft_entries_per_second"
	Parts           = "parts_per_merged_batch"
	Drain           = "drain_ms" // from the last acknowledgement until every broker has everything
	ClientCPU       = "client_cores"
	ProxyCPU        = "proxy_cores"
	BrokerCPU       = "broker_cores"
	CompilerCPU     = "compiler_cores"      // the part of BrokerCPU that shows a cold JVM
	AllCompilersCPU = "all_compilers_cores" // of all sides, and of the Java producer
	RestingCPU      = "resting_cores"       // of the sides whose turn it is not
	MachineCPU      = "machine_cores"
	NodeCost        = "node_millicores_per_mib" // proxy and broker of one machine, for each MiB/s
	ProxyCost       = "proxy_millicores_per_mib"
	RecordCPU       = "proxy_ms_per_record" // of all nodes, like the next
	RecordSwitches  = "proxy_switches_per_record"
	RecordDisk      = "disk_kb_per_record" // of one machine, with the file system's own writes
	Written         = "written_per_byte"
	Queue           = "queue_p50_ms"
	Commit          = "commit_p50_ms"
	Visible         = "visible_p50_ms"
	Foretold        = "foretold_seconds" // by status or a restore's plan
	Left            = "left_seconds"     // what it then took
	Forecast        = "foretold_over_real"
)

// Set notes a figure, unless it came of a division by zero.
func (s Sample) Set(figure string, v float64) {
	if !math.IsNaN(v) && !math.IsInf(v, 0) {
		s[figure] = v
	}
}

// Run is what is kept of a run.
type Run struct {
	Commit, Older, Machine string
	Rounds, Span           int
	Whole                  bool                           // it is Standard, and all rows are done
	Samples                map[string]map[string][]Sample // by row and side; see Variant.Of

	Build    string   // a hash of what the nodes are built from
	Standard bool     // all samples are of that build and machine, with the default settings
	Done     []string // the rows that have all their samples
	Resumed  int      // how often the run was continued
}

// Add notes a sample.
func (r *Run) Add(row, side string, s Sample) {
	if r.Samples == nil {
		r.Samples = map[string]map[string][]Sample{}
	}
	if r.Samples[row] == nil {
		r.Samples[row] = map[string][]Sample{}
	}
	r.Samples[row][side] = append(r.Samples[row][side], s)
}

func (r *Run) values(row, side, figure string) (vs []float64) {
	for _, s := range r.Samples[row][side] {
		if v, ok := s[figure]; ok {
			vs = append(vs, v)
		}
	}
	return vs
}

// Median is that of a figure over the rounds.
func (r *Run) Median(row, side, figure string) float64 { return Median(r.values(row, side, figure)) }

// Median is NaN for nothing.
func Median(vs []float64) float64 {
	if len(vs) == 0 {
		return math.NaN()
	}
	s := slices.Sorted(slices.Values(vs))
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

const (
	samplesFile = "samples.json"
	chartFile   = "performance.svg"
	// The pages that a whole run rewrites, relative to the manual's directory.
	figuresPage = "reference/performance.md"
	resultsPage = "../e2e/bench/results.md"
	// A generated table stands between these lines. The first one names the table.
	sectionBegin = "<!-- make bench writes %s from here -->"
	sectionEnd   = "<!-- to here -->"
)

// Save writes the samples into a directory, with the tables and the chart.
func (r *Run) Save(dir string) error {
	raw, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}

	// An interrupt or a full disk must leave the samples so far.
	path := filepath.Join(dir, samplesFile)
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(path+".new", append(raw, '\n'), 0o644)); err != nil {
		return err
	}
	return errors.Join(os.Rename(path+".new", path),
		os.WriteFile(filepath.Join(dir, "report.md"), []byte(r.Text()), 0o644),
		os.WriteFile(filepath.Join(dir, chartFile), []byte(r.Chart()), 0o644))
}

// Read returns the run that was saved in dir, or else the newest one below it.
func Read(dir string) (*Run, error) {
	path := filepath.Join(dir, samplesFile)
	if below, _ := filepath.Glob(filepath.Join(dir, "*", samplesFile)); len(below) > 0 {
		path = slices.Max(below) // directories are named by their time
	}
	return readFile(path)
}

func readFile(path string) (*Run, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("no samples: run make bench, or name a run's directory: %w", err)
	}
	r := &Run{}
	if err := json.Unmarshal(raw, r); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return r, nil
}

// section is a generated part of a page.
type section struct{ page, name, text string }

func (r *Run) sections() []section {
	return []section{
		{figuresPage, "the headline table", r.Headlines()},
		{figuresPage, "the one-broker table", r.BesideOneBroker()},
		{figuresPage, "the CPU table", r.Sizing()},
		{resultsPage, "the full table", r.Table()},
		{resultsPage, "the goals", r.Goals()},
	}
}

// Publish writes the tables and the chart of a whole run into the manual, whose directory is docs, and into the
// page of results beside the benchmark.
func (r *Run) Publish(docs string) error {
	if !r.Whole {
		return errors.New("the run is partial or failed, so the manual stays as it is")
	}

	err := os.WriteFile(filepath.Join(docs, "images", chartFile), []byte(r.Chart()), 0o644)
	for _, s := range r.sections() {
		err = errors.Join(err, s.write(docs))
	}
	return err
}

// write replaces what stands between the section's two marker lines.
func (s section) write(docs string) error {
	path, begin := filepath.Join(docs, s.page), fmt.Sprintf(sectionBegin, s.name)
	raw, err := os.ReadFile(path)
	if err != nil {
		return err
	}

	before, rest, _ := strings.Cut(string(raw), begin)
	_, after, ok := strings.Cut(rest, sectionEnd)
	if !ok {
		return fmt.Errorf("%s does not have the lines %q and %q: put them back", path, begin, sectionEnd)
	}
	return os.WriteFile(path, []byte(before+begin+"\n\n"+s.text+"\n"+sectionEnd+after), 0o644)
}

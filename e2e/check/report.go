package check

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Verdict is the result of a run. A run that proves nothing does not pass.
type Verdict int

// Verdicts from best to worst.
const (
	Pass Verdict = iota
	Unknown
	Failed
)

func (v Verdict) String() string { return [...]string{"pass", "unknown", "fail"}[v] }

// Report is what a checker found.
type Report struct {
	ByKind map[string]int // how many findings of each kind
	Lines  []string       // the first findings of each kind
	Doubts []string       // why the run proves less than it should
	Counts Counts
}

// Counts of a run.
type Counts struct {
	Sent, Acked, Refused, Open int            // records by outcome
	Polled, Stored             int            // records given to consumers, read from brokers
	Faults                     map[string]int // by kind
	LeaderChanges              int
	Deletion                   Deletion
	Merges                     Merges
	Transactions               Transactions
	Queues                     Queues
}

// Deletion counts what left the logs, and what was done to see it.
type Deletion struct {
	Expired, Trimmed, Erased int // records, by retention.ms, retention.bytes and DeleteRecords
	Compacted, Cleaned       int // overwritten records, and tombstones
	Missed                   int // cleaned tombstones of keys that a restored backup has
	Merged                   int // merged batches that scans were given
	Changes, Scans           int
}

type figure struct {
	n    int
	what string
}

func (d Deletion) figures() []figure {
	return []figure{{d.Expired, "records expired by time"}, {d.Trimmed, "records expired by size"}, {d.Erased, "records deleted by request"},
		{d.Compacted, "records compacted away"}, {d.Cleaned, "tombstones cleaned"}, {d.Missed, "cleaned tombstones missed by a backup"},
		{d.Merged, "merged batches in scans"}, {d.Changes, "changes of settings"}, {d.Scans, "scans"}}
}

// String lists all counts.
func (d Deletion) String() string { return listFigures(d.figures()) }

func listFigures(figures []figure) string {
	var all []string
	for _, f := range figures {
		all = append(all, fmt.Sprint(f.n, " ", f.what))
	}
	return strings.Join(all, ", ")
}

const linesPerKind = 5

func (r *Report) add(kind, format string, args ...any) {
	if r.ByKind == nil {
		r.ByKind = make(map[string]int)
	}
	r.ByKind[kind]++
	if r.ByKind[kind] <= linesPerKind {
		r.Lines = append(r.Lines, kind+": "+fmt.Sprintf(format, args...))
	}
}

func (r *Report) doubt(format string, args ...any) {
	r.Doubts = append(r.Doubts, fmt.Sprintf(format, args...))
}

// Verdict returns the worst verdict that the report justifies.
func (r *Report) Verdict() Verdict {
	switch {
	case len(r.ByKind) > 0:
		return Failed
	case len(r.Doubts) > 0:
		return Unknown
	}
	return Pass
}

// String returns the whole report.
func (r *Report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "verdict: %s\n", r.Verdict())
	for _, k := range slices.Sorted(maps.Keys(r.ByKind)) {
		fmt.Fprintf(&b, "found %d x %s\n", r.ByKind[k], k)
	}
	for _, l := range r.Lines {
		fmt.Fprintf(&b, "  %s\n", l)
	}
	for _, d := range r.Doubts {
		fmt.Fprintf(&b, "doubt: %s\n", d)
	}
	c := r.Counts
	fmt.Fprintf(&b, "records: %d sent, %d acknowledged, %d refused, %d open; %d polled, %d read from brokers; %d leader changes\n",
		c.Sent, c.Acked, c.Refused, c.Open, c.Polled, c.Stored, c.LeaderChanges)
	if c.Deletion != (Deletion{}) {
		fmt.Fprintf(&b, "deletion: %s\n", c.Deletion)
	}
	if c.Merges != (Merges{}) {
		fmt.Fprintf(&b, "at least %s\n", c.Merges)
	}
	if c.Transactions != (Transactions{}) {
		fmt.Fprintf(&b, "%s\n", c.Transactions)
	}
	if c.Queues != (Queues{}) {
		fmt.Fprintf(&b, "share group: %s\n", c.Queues)
	}
	for _, k := range slices.Sorted(maps.Keys(c.Faults)) {
		fmt.Fprintf(&b, "fault %s: %d\n", k, c.Faults[k])
	}
	return b.String()
}

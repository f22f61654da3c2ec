// Package growth judges the samples of a soak: whether each figure stays level, or grows no faster than the data
// that the cluster has to retain. e2e/soak/README.md explains the rules.
package growth

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"time"
)

// Line is one line of a file of samples, in JSON. One of its fields is set.
type Line struct {
	Plan    *Plan    `json:",omitempty"`
	Sample  *Sample  `json:",omitempty"`
	Outcome *Outcome `json:",omitempty"`
}

// Plan is the first line.
type Plan struct {
	Version string
	Began   time.Time
	Seconds float64
	Nodes   int
	Rates   Work // for each second
}

// Work counts the operations that the load has begun. One that failed counts too, because it may have been written.
type Work struct {
	Records      float64 // of the producer that runs all the time
	Commits      float64
	Transactions float64
	Connections  float64 // clients that log in, list the topics, write one record with a new producer id, and leave
	Groups       float64 // consumer groups that read, commit once, and are never used again
}

// Sample holds measurements only. Nothing in it depends on the rules, so that a run can be judged again.
type Sample struct {
	Seconds float64 // since the load began
	Work    Work
	Failed  Work
	Slow    float64 // operations that took more than a second
	Longest float64 // seconds of the slowest operation so far

	// Metrics has the sums of each node's metrics over their labels. A node that did not respond is missing.
	Metrics map[int]map[string]float64
	// Sizes has bytes by path, such as node1/data/bindings.db, kafka1/data/soak-events-0 or backup.
	Sizes map[string]float64
	// Logged has the bytes of each node's log by event, such as "[WARN] lockstep.cluster: the event".
	Logged map[int]map[string]float64
}

// Outcome is the last line: what the check of the records found after the load.
type Outcome struct {
	Acknowledged int
	Findings     []string
}

// Run is a file of samples.
type Run struct {
	Plan
	Samples []Sample
	Outcome *Outcome // nil unless the run came to its end
}

// Parse reads a file of samples. It ignores an unfinished last line, so that a running soak can be looked at.
func Parse(file []byte) (*Run, error) {
	run := &Run{}
	number := 0
	for text := range bytes.Lines(file[:bytes.LastIndexByte(file, '\n')+1]) {
		number++
		var line Line
		if err := json.Unmarshal(text, &line); err != nil {
			return nil, fmt.Errorf("line %d of the samples: %w", number, err)
		}

		switch {
		case line.Plan != nil:
			run.Plan = *line.Plan
		case line.Sample != nil:
			run.Samples = append(run.Samples, *line.Sample)
		case line.Outcome != nil:
			run.Outcome = line.Outcome
		}
	}

	if run.Seconds <= 0 || run.Nodes <= 0 || len(run.Samples) == 0 {
		return nil, errors.New("the file has no plan or no sample: name one that make soak wrote")
	}
	return run, nil
}

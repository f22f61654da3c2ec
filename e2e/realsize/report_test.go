//go:build e2e

package realsize

import (
	"fmt"
	"strings"
	"time"

	"lockstep/e2e/harness"
)

// plannedMemory is what docs/operating/sizing.md tells operators to give a node.
const plannedMemory = 1280 * mib

// row is what was measured of one step.
type row struct {
	step   string
	took   time.Duration
	pause  time.Duration // the longest wait of a record of the unrelated topic
	memory int64         // the most that any running node has had since its start
}

func (r row) String() string {
	return fmt.Sprintf("| %s | %.0f s | %.1f s | %d MiB |", r.step, r.took.Seconds(), r.pause.Seconds(), r.memory/mib)
}

func (s *site) measure(step string, run func()) {
	s.measureSince(time.Now(), step, run)
}

func (s *site) measureSince(began time.Time, step string, run func()) {
	run()
	r := row{step: step, took: time.Since(began)}

	s.unrelated.awaitAcks()
	r.pause = s.unrelated.takePause()

	for _, n := range s.Nodes {
		if n.Running() {
			r.memory = max(r.memory, harness.PeakResidentBytes(n.Proc.PID))
		}
	}
	if r.memory == 0 || r.memory > plannedMemory {
		s.T.Errorf("%s: the largest node had %d MiB, and the manual plans %d", step, r.memory/mib, plannedMemory/mib)
	}

	s.rows = append(s.rows, r)
	s.T.Log(time.Now().Format(time.TimeOnly), r)
}

func (s *site) report() {
	lines := []string{"| Step | Time | Longest pause of an unrelated topic | Largest node so far |", "|---|---|---|---|"}
	for _, r := range s.rows {
		lines = append(lines, r.String())
	}
	s.T.Logf("%d MiB in 1,000 partitions:\n%s", s.size/mib, strings.Join(lines, "\n"))
}

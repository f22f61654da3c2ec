// Package doctor checks a node's surroundings, before it starts and while it runs. Each
// finding says what is wrong, why it matters and what to do. It changes nothing, except that
// it examines a new broker on scratch topics, and saves its progress before a migration.
//
// Before a migration, a later scan rereads each partition's last known batch and what follows it. It rereads a whole topic that
// was created again, or whose compaction was turned on or off, and a whole partition whose deletion of records a killed broker
// has forgotten. After an unclean stop has truncated a log, it resumes from a batch below the truncation. If compaction has
// removed the last known batch, a broker without topic ids or rising leader epochs may need the whole partition read again.
package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"lockstep/internal/sys/finding"
)

// Severity of a finding.
type Severity string

// Error means that the node cannot work or records are at risk. Warning means a problem
// that may occur later. Unknown means that a check could not finish.
const (
	OK      Severity = "ok"
	Unknown Severity = "unknown"
	Warning Severity = "warning"
	Error   Severity = "error"
)

// Finding is one result of a check.
type Finding struct {
	Check    string       `json:"check"`
	Severity Severity     `json:"severity"`
	What     string       `json:"what"`
	Why      string       `json:"why,omitempty"`
	Next     string       `json:"next,omitempty"`
	Kind     finding.Kind `json:"kind,omitempty"` // of a finding that lockstep status has too

	// Pause is set on the finding that says how much longer than the broker's restart the clients of a migration wait.
	Pause time.Duration `json:"-"`

	setting      string // the broker's setting that it is about, if any
	isPeerDown   bool   // another node does not listen
	wantsLogDirs bool   // Next is to set broker.log_dirs
}

// Check is one check. Run returns soon after its context has ended.
type Check struct {
	Name string
	Run  func(ctx context.Context) []Finding
}

// limit is the timeout of each check. All checks run concurrently.
const limit = 10 * time.Second

// runChecks returns the findings in the order of the checks. A check that times out yields Unknown.
func runChecks(ctx context.Context, checks []Check) []Finding { return runWithin(ctx, checks, limit) }

func runWithin(ctx context.Context, checks []Check, limit time.Duration) []Finding {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	found := make([][]Finding, len(checks))
	var wg sync.WaitGroup
	for i, c := range checks {
		wg.Go(func() {
			done := make(chan []Finding, 1)
			go func() { done <- c.Run(ctx) }()
			select {
			case found[i] = <-done:
			case <-time.After(limit + limit/4):
				found[i] = []Finding{{Severity: Unknown, What: fmt.Sprintf("no response within %s", limit), Next: "find out what hangs"}}
			}
			for j := range found[i] {
				found[i][j].Check = cmp.Or(found[i][j].Check, c.Name)
			}
		})
	}
	wg.Wait()
	return slices.Concat(found...)
}

// Bad reports whether there is an Error.
func Bad(fs []Finding) bool {
	return slices.ContainsFunc(fs, func(f Finding) bool { return f.Severity == Error })
}

func ok(format string, args ...any) []Finding {
	return []Finding{{Severity: OK, What: fmt.Sprintf(format, args...)}}
}

func unknown(next, format string, args ...any) []Finding {
	return []Finding{{Severity: Unknown, What: fmt.Sprintf(format, args...), Next: next}}
}

// Package doctor checks a node's machine, broker and network, before the node starts and while it runs. Each finding says what is wrong,
// why it matters and what to do. Doctor changes nothing, except that it tests a new broker with scratch topics. Before a migration it also
// scans the broker's topics and saves the result, so that the node has less to read while clients wait. A migration puts a running single
// broker behind a node, which then adopts the broker's topics: it makes them topics of the cluster.
//
// A later scan continues at each partition's last known batch, or below it if an unclean stop has truncated the log. It starts again from
// the beginning if a topic was recreated, if compaction was turned on or off, or if a killed broker has forgotten a deletion of records.
// It may also start again if compaction removed the last known batch, and the broker has neither topic ids nor rising leader epochs.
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
	Kind     finding.Kind `json:"kind,omitempty"` // set if lockstep status reports the finding too

	// Pause estimates how long clients wait in a migration, in addition to the broker's restart. Only one finding has it.
	Pause time.Duration `json:"-"`

	setting        string // the broker setting that the finding is about, if any
	isPeerDown     bool   // the finding is that a peer accepts no connection
	advisesLogDirs bool   // Next advises to set broker.log_dirs
}

// Check is a named check. Run must return soon after its context is canceled.
type Check struct {
	Name string
	Run  func(ctx context.Context) []Finding
}

// checkTimeout is the timeout of each check. All checks run concurrently.
const checkTimeout = 10 * time.Second

const startBrokerAdvice = "start the broker, then run doctor again"

// runChecks returns the findings in the order of the checks. A check that times out yields Unknown.
func runChecks(ctx context.Context, checks []Check) []Finding {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()

	return findConcurrently(checks, func(c Check) (found []Finding) {
		done := make(chan []Finding, 1)
		go func() { done <- c.Run(ctx) }()
		select {
		case found = <-done:
		case <-time.After(checkTimeout + checkTimeout/4):
			found = unknown("find out why the component that this check examines hangs", "no response within %s", checkTimeout)
		}
		for i := range found {
			found[i].Check = cmp.Or(found[i].Check, c.Name)
		}
		return found
	})
}

// findConcurrently examines all items at once, and returns the findings in the order of the items.
func findConcurrently[T any](items []T, find func(T) []Finding) []Finding {
	found := make([][]Finding, len(items))
	var wg sync.WaitGroup
	for i, item := range items {
		wg.Go(func() { found[i] = find(item) })
	}
	wg.Wait()
	return slices.Concat(found...)
}

// HasErrors reports whether any finding is an Error.
func HasErrors(fs []Finding) bool {
	return slices.ContainsFunc(fs, func(f Finding) bool { return f.Severity == Error })
}

func ok(format string, args ...any) []Finding {
	return []Finding{{Severity: OK, What: fmt.Sprintf(format, args...)}}
}

func unknown(next, format string, args ...any) []Finding {
	return []Finding{{Severity: Unknown, What: fmt.Sprintf(format, args...), Next: next}}
}

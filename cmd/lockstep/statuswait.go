package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"lockstep/fsm"
	"lockstep/internal/admin"
	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/display"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/watch"
)

const (
	maxStatusWait  = 7 * 24 * time.Hour
	statusAskEvery = 500 * time.Millisecond

	currentReportsWait = 3 * time.Second
	// creationWait bounds the wait for new partitions. They are no fault, and a client may create topics without pause.
	creationWait = 30 * time.Second
)

func checkStatusWait(wait time.Duration) error {
	if wait < 0 || wait > maxStatusWait {
		return fmt.Errorf("--wait %s: must be between 0 and %s", wait, maxStatusWait)
	}
	return nil
}

// seenStatus is the outcome of one request for the status.
type seenStatus struct {
	status.Cluster
	raw []byte // as the node sent it
	err error  // no node responded, or one asks for a login
}

// awaitStatus asks for the status until pending returns "", or wait is over. It returns the status on which it decided, and what
// was still pending then. A second request might contradict the exit code, so callers print this one.
func awaitStatus(ctx context.Context, client *admin.Client, addrs []string, wait time.Duration, pending func(*seenStatus) string) (seen seenStatus, left string) {
	for end := time.Now().Add(wait); ; {
		seen = anyStatus(ctx, client, addrs)
		left = pending(&seen)
		if left == "" || !time.Now().Before(end) {
			return seen, left
		}
		if admin.NeedsLogin(seen.err) { // waiting does not help
			return seen, left
		}

		if !watch.Pause(ctx, min(statusAskEvery, time.Until(end))) {
			return seenStatus{err: context.Cause(ctx)}, left
		}
	}
}

// print writes the status, or returns why there is none.
func (s *seenStatus) print(w io.Writer, output string, verbose bool) error {
	switch {
	case s.err != nil:
		return s.err
	case output == outputJSON:
		return writePrintable(w, s.raw)
	case verbose:
		return display.VerboseStatus(w, &s.Cluster)
	}
	return display.Status(w, &s.Cluster)
}

// awaitHealthy waits until nodes and replicas are well and nothing is copied, and prints the status. It fails when the wait is over.
func (f *statusFlags) awaitHealthy(ctx context.Context, client *admin.Client, w, errs io.Writer) error {
	bar := progress.Start(errs, "status")
	var creation creationTimer
	var creating bool
	seen, left := awaitStatus(ctx, client, f.addrs, f.wait, func(s *seenStatus) string {
		percent := int64(0)
		what := "no node responds"
		if admin.NeedsLogin(s.err) {
			return "the node asks for a login"
		}
		if s.err == nil {
			percent, what = f.unfinished(&s.Cluster)
		}
		creating = what == "" && s.NotReady > 0 && creation.runs(time.Now())
		if creating {
			what = fmt.Sprintf("%d partitions are being created", s.NotReady)
		}
		if what != "" {
			bar.SetPercent(percent, what)
		}
		return what
	})
	bar.Done()

	if creating && seen.err == nil {
		left = ""
	}
	if left == "" && f.output != outputJSON && seen.StalePeers() != nil {
		seen = f.withCurrentReports(ctx, client, seen)
	}

	if err := seen.print(w, f.output, f.verbose); err != nil || left == "" {
		return err
	}
	return fmt.Errorf("%w after --wait %s: %s", errNotHealthy, f.wait, left)
}

// creationTimer runs for creationWait from its first use.
type creationTimer struct{ end time.Time }

func (t *creationTimer) runs(now time.Time) bool {
	if t.end.IsZero() {
		t.end = now.Add(creationWait)
	}
	return now.Before(t.end)
}

// withCurrentReports gives busy nodes a moment to report, so that a wait seldom ends with unknown answers. The exit code is
// decided already, so only another healthy status takes the place of healthy.
func (f *statusFlags) withCurrentReports(ctx context.Context, client *admin.Client, healthy seenStatus) seenStatus {
	ctx, cancel := context.WithTimeout(ctx, currentReportsWait)
	defer cancel()

	newer, left := awaitStatus(ctx, client, f.addrs, currentReportsWait, func(s *seenStatus) string {
		if s.err != nil || s.StalePeers() != nil {
			return "a node is unreachable"
		}
		_, what := f.unfinished(&s.Cluster)
		return what
	})
	if left != "" {
		return healthy
	}
	return newer
}

// unfinished returns what the command waits for, "" if the cluster is healthy and complete.
func (f *statusFlags) unfinished(st *status.Cluster) (percent int64, what string) {
	for _, n := range st.Nodes {
		if r := n.Restore; r != nil {
			return 100 * r.Bytes / max(r.Total, r.Bytes, 1), fmt.Sprintf("node %d restores from the backup", n.ID)
		}
		if n.Recovery != nil && n.Recovery.Copy != nil {
			return int64(n.Recovery.Copy.Percent), fmt.Sprintf("node %d copies %s", n.ID, display.CopyProgress(n.Recovery.Copy))
		}
	}

	if what = st.FirstProblem(f.ignoreLimits); what != "" {
		return 0, what
	}

	// Nodes of an earlier release call such a cluster healthy, but a rolling upgrade to this release must not begin.
	if st.FeatureLevel < fsm.MinServingLevel {
		return 0, fmt.Sprintf("the cluster has feature level %d, and this release needs %d: see %s",
			st.FeatureLevel, fsm.MinServingLevel, finding.Describe(finding.OldRelease).Page)
	}
	return 0, ""
}

package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/admin"
	"lockstep/internal/sys/progress"
)

const (
	maxStatusWait  = 7 * 24 * time.Hour
	statusAskEvery = 500 * time.Millisecond
)

func checkStatusWait(wait time.Duration) error {
	if wait < 0 || wait > maxStatusWait {
		return fmt.Errorf("--wait %s: must be between 0 and %s", wait, maxStatusWait)
	}
	return nil
}

// awaitHealthy returns when the cluster is healthy and nothing is copied, or when wait is
// over. Until then it shows on w what it waits for.
func awaitHealthy(ctx context.Context, client *admin.Client, f *adminFlags, wait time.Duration, w io.Writer) error {
	if wait == 0 {
		return nil
	}
	bar := progress.Start(w, "status")
	defer bar.Done()
	timeout, tick := time.After(wait), time.Tick(statusAskEvery)
	for {
		st, _, err := anyStatus(ctx, client, f.addrs)
		if err != nil {
			bar.Set(0, 0, "no node responds")
		} else if percent, what := unfinished(&st); what == "" {
			return nil
		} else {
			bar.SetPercent(percent, what)
		}
		select {
		case <-tick:
		case <-timeout:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// unfinished returns what the command waits for, "" if the cluster is healthy and complete.
func unfinished(st *status.Cluster) (percent int64, what string) {
	for _, n := range st.Nodes {
		if n.Recovery != nil && n.Recovery.Copy != nil {
			return int64(n.Recovery.Copy.Percent), fmt.Sprintf("node %d copies %s", n.ID, copyText(n.Recovery.Copy))
		}
	}
	if !st.Healthy {
		what = "not healthy"
		if len(st.Problems) > 0 {
			what = st.Problems[0]
		}
	}
	return 0, what
}

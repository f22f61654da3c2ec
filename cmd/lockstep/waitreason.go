package main

import (
	"context"
	"sync"

	"lockstep/internal/admin"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/watch"
)

// explainWait shows what a long request does, and adds what the node's status says against it, until stop is called.
func explainWait(ctx context.Context, client *admin.Client, addr, what string, show func(done, total int64, what string)) (stop func()) {
	show(0, 0, what)

	ctx, cancel := context.WithCancel(ctx)
	var asking sync.WaitGroup
	asking.Go(func() {
		for watch.Pause(ctx, statusAskEvery) {
			st, _, err := client.Status(ctx, addr)
			if err == nil { // the request itself reports a node that is gone
				show(0, 0, withReason(what, &st))
			}
		}
	})

	return func() {
		cancel()
		asking.Wait()
	}
}

func withReason(what string, st *status.Cluster) string {
	problem := st.FirstProblem(false)
	unavailable := st.NotReady > 0 || st.Safety.Tolerates < 0

	switch {
	case unavailable && problem != "":
		return what + ": " + problem
	case st.Backup != nil && st.Backup.Problem != "":
		return what + ": " + st.Backup.Problem
	}
	return what
}

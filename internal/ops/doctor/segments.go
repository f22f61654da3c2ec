package doctor

import (
	"context"
	"fmt"
	"time"

	"lockstep/configs"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/replica/apply/brokerdisk"
	"lockstep/internal/replica/copytime"
)

const (
	segmentsCheckName = "segment files"
	allowSegments     = "let the node's user create files in the broker's log.dirs, and set broker.log_dirs and recovery.write_segments: see docs/operating/segment-files.md"
	// worthAWarning is how much segment files must save before an owner who has not allowed them is warned.
	worthAWarning = 30 * time.Minute
)

// segmentFacts decide how a node's own broker would be refilled.
type segmentFacts struct {
	allowed  bool                    // recovery.write_segments
	copyRate int64                   // recovery.copy_bytes_per_second
	noDirs   bool                    // the broker's log directories are neither set nor found
	running  *monitor.SegmentsReport // nil if the node does not run
	work     *copytime.Work          // nil if it is not known
}

func segmentsCheck(cfg configs.Config, own brokerLists) Check {
	return Check{segmentsCheckName, func(ctx context.Context) []Finding {
		f := segmentFacts{allowed: cfg.Recovery.WriteSegments, copyRate: int64(cfg.Recovery.CopyBytesPerSecond)}
		f.noDirs = len(cfg.Broker.LogDirs) == 0 && !brokerdisk.HasLogDirs(ctx, own.Admin)
		f.running = runningNode(ctx, cfg.Admin).Segments

		ctx, cancel := context.WithTimeout(ctx, limit/2) // the other checks need the same connections
		defer cancel()
		if work, err := copytime.Survey(ctx, own); err == nil {
			f.work = &work
		}
		return f.findings()
	}}
}

func (f segmentFacts) findings() []Finding {
	cost, saved := "a copy by Produce is slower, and takes minutes for every billion offsets that the topics ever had", time.Duration(0)
	if f.work != nil {
		cost = "a copy onto this broker takes " + f.work.BothWays(f.copyRate)
		saved = f.work.Time(false, f.copyRate) - f.work.Time(true, f.copyRate)
	}
	warn := func(what, next string) []Finding {
		return []Finding{{Severity: Warning, What: what, Why: cost, Next: next}}
	}

	const off = "recovery.write_segments is off, so this node copies by Produce"
	switch r := f.running; {
	case r != nil && r.Enabled != f.allowed:
		return warn(fmt.Sprintf("recovery.write_segments is %t, but the node runs with %t", f.allowed, r.Enabled), "restart the node")
	case !f.allowed && saved >= worthAWarning:
		return wantingLogDirs(warn(off, allowSegments))
	case !f.allowed:
		return ok("%s; %s; docs/operating/segment-files.md says how to allow them", off, cost)
	case r != nil && r.Usable:
		return ok("this node writes new replicas as segment files; %s", cost)
	case r != nil && r.Reason != "":
		return warn("they are allowed, but this node copies by Produce: "+r.Reason, "remove that cause: see docs/operating/segment-files.md")
	case f.noDirs:
		return wantingLogDirs(warn("they are allowed, but the broker's log directories are not found", "set broker.log_dirs to the broker's log.dirs, as this node sees them"))
	}
	return ok("they are allowed, and the running node examines whether its broker loads them; %s", cost)
}

package doctor

import (
	"context"
	"fmt"
	"time"

	"lockstep/configs"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply/brokerdisk"
	"lockstep/internal/replica/copytime"
	"lockstep/internal/sys/progress"
)

const (
	segmentsCheckName   = "segment files"
	allowSegmentsAdvice = "let the node's user create files in the broker's log.dirs, and set broker.log_dirs and recovery.write_segments: see docs/operating/segment-files.md"
	// minSavingToWarn is how much time segment files must save before doctor warns that they are disabled.
	minSavingToWarn = 30 * time.Minute
)

// segmentState holds what decides whether a node copies replicas to its broker as segment files or with Produce requests.
type segmentState struct {
	isAllowed    bool                     // recovery.write_segments
	copyRate     int64                    // recovery.copy_bytes_per_second
	lacksLogDirs bool                     // the broker's log directories are neither set nor found
	nodeReport   *announce.SegmentsReport // nil if the node does not run
	work         *copytime.Work           // how much a copy of all topics would write; nil if that is not known
}

func segmentsCheck(cfg configs.Config, local brokerClients) Check {
	return Check{segmentsCheckName, func(ctx context.Context) []Finding {
		f := segmentState{isAllowed: cfg.Recovery.WriteSegments, copyRate: int64(cfg.Recovery.CopyBytesPerSecond)}
		f.lacksLogDirs = len(cfg.Broker.LogDirs) == 0 && !brokerdisk.HasLogDirs(ctx, local.Admin)
		f.nodeReport = runningNode(ctx, cfg.Admin).Segments

		ctx, cancel := context.WithTimeout(ctx, checkTimeout/2) // leave time for other checks on the same connections
		defer cancel()
		if work, err := copytime.Survey(ctx, local); err == nil {
			f.work = &work
		}
		return f.findings()
	}}
}

func (f segmentState) findings() []Finding {
	cost := "a copy by Produce is slower, and takes minutes for every billion offsets that the topics ever had"
	saved := time.Duration(0)
	if f.work != nil {
		cost = "a copy onto this broker takes " + f.work.BothWays(f.copyRate)
		saved = f.work.Time(false, f.copyRate) - f.work.Time(true, f.copyRate)
	}
	warn := func(what, next string) []Finding {
		return []Finding{{Severity: Warning, What: what, Why: cost, Next: next}}
	}

	const off = "recovery.write_segments is off, so this node copies by Produce"
	switch r := f.nodeReport; {
	case r != nil && r.Enabled != f.isAllowed:
		return warn(fmt.Sprintf("recovery.write_segments is %t, but the node runs with %t", f.isAllowed, r.Enabled), "restart the node")
	case !f.isAllowed && saved >= minSavingToWarn:
		return markAdvisesLogDirs(warn(off, allowSegmentsAdvice))
	case !f.isAllowed:
		return ok("%s; %s; docs/operating/segment-files.md says how to allow them", off, cost)
	case r != nil && r.Usable:
		return ok("this node writes new replicas as segment files; %s", cost)
	case r != nil && r.Reason != "":
		return warn("segment files are allowed, but this node copies by Produce: "+r.Reason,
			"fix this problem: see docs/operating/segment-files.md")
	case f.lacksLogDirs:
		return markAdvisesLogDirs(warn("segment files are allowed, but the broker's log directories are not found",
			"set broker.log_dirs to the broker's log.dirs, as this node sees them"))
	}
	return ok("segment files are allowed, and the node tests at run time whether its broker can load them; %s", cost)
}

// copyWork returns how much a copy of all topics has to write. If a topic was not read to its end, it returns nil and that topic's name.
func (m *Migration) copyWork() (all *copytime.Work, unread string) {
	all = new(copytime.Work)
	for _, t := range m.Topics {
		if t.Err != nil || t.Problem != "" { // topicFindings says what to do
			return nil, t.Name
		}
		*all = all.Plus(copytime.Work{Bytes: t.Bytes, Batches: t.Batches, Fillers: t.Fillers, Partitions: int64(t.Partitions)})
	}
	return all, ""
}

// checkCopyTime estimates how long a joining node takes to copy the topics to its broker.
func (m *Migration) checkCopyTime() []Finding {
	w, unread := m.copyWork()
	if w == nil {
		return unknown("resolve the findings about that topic, then run doctor again", "the time is not known, because topic %s was not read to its end", unread)
	}

	assumed := "on a small machine"
	if w.Time(true, m.CopyRate) > w.AsSegments() {
		assumed = "at " + progress.Bytes(m.CopyRate) + " a second (recovery.copy_bytes_per_second)"
	}
	return ok("each broker that joins copies %s in %d batches, with %d offsets without a record: %s, %s; "+
		"brokers from lockstep init use segment files; clients are served during the copy, which slows down if it delays them",
		progress.Bytes(w.Bytes), w.Batches, w.Fillers, w.BothWays(m.CopyRate), assumed)
}

// checkSegmentFiles reports how much time segment files would save in a later copy to this broker. The migration copies nothing to it.
func (m *Migration) checkSegmentFiles() []Finding {
	w, _ := m.copyWork()
	return segmentState{isAllowed: m.WriteSegments, copyRate: m.CopyRate, work: w}.findings()
}

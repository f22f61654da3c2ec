package apply

import (
	"sync/atomic"

	"lockstep/internal/replica/repair"
)

// Path is the way in which a replica recovers. The values are metric labels.
type Path string

// The paths. docs/internals/applier.md explains when each is taken. A lane is the worker that applies one partition.
const (
	PathReplay     Path = "replay"     // after a start: the lane skips batches that the broker has, and appends the rest from the log
	PathShorter    Path = "shorter"    // the broker lost acknowledged batches: the lane appends them again from the log
	PathCopy       Path = "copy"       // the broker's log ends below the checkpoint: the lane copies the rest from a peer's broker
	PathWiped      Path = "wiped"      // like PathCopy, but the broker's log is empty
	PathAdopt      Path = "adopt"      // another broker held the topic before it was adopted
	PathSnapshot   Path = "rebase"     // a leader's snapshot replaced entries of the log
	PathLogLimit   Path = "declare"    // the Raft log may be trimmed past entries that the broker is missing
	PathTruncate   Path = "cut"        // a batch that every broker refuses was truncated
	PathQuarantine Path = "quarantine" // the broker's replica differs from the committed log
)

func Paths() []Path {
	return []Path{PathReplay, PathShorter, PathCopy, PathWiped, PathAdopt, PathSnapshot, PathLogLimit, PathTruncate, PathQuarantine}
}

// counts are the counters behind Metrics. Any goroutine may add to them.
type counts struct {
	paths       [9]atomic.Uint64 // in the order of Paths
	flushes     atomic.Uint64
	flushErrors atomic.Uint64
	unflushed   atomic.Bool
	changes     atomic.Uint64 // state changes of lanes, for Changes; not a metric
}

// Metrics are counters since the process started. announce.Report (internal/cluster/announce/recovery.go) copies them into the
// RecoveryReport of the node's announcement, the status that it sends to its peers. collectRecovery
// (internal/admin/metrics.go) exports them to Prometheus as lockstep_recoveries_total, lockstep_broker_flushes_total and
// lockstep_broker_flush_errors_total. Unflushed is not exported: lockstep status reports it.
type Metrics struct {
	Recoveries  map[Path]uint64 // how often a partition or a group took each path
	Quarantines map[repair.Cause]uint64
	Flushes     uint64 // flushes of the broker's log directories
	FlushErrors uint64 // failed flushes
	Unflushed   bool   // the newest flush failed; not a counter
}

// Metrics returns the counters. Any goroutine may call it.
func (a *Applier) Metrics() Metrics {
	m := Metrics{Recoveries: make(map[Path]uint64), Flushes: a.counts.flushes.Load(), FlushErrors: a.counts.flushErrors.Load(),
		Unflushed: a.counts.unflushed.Load(), Quarantines: a.notes.QuarantineCounts()}
	for i, p := range Paths() {
		m.Recoveries[p] = a.counts.paths[i].Load()
	}
	return m
}

func (a *Applier) countPath(path Path) {
	for i, p := range Paths() {
		if p == path {
			a.counts.paths[i].Add(1)
		}
	}
}

// recoveryMessages are the log messages of the paths that a lane takes.
var recoveryMessages = map[Path]string{
	PathReplay:  "the broker's log agrees with the raft log",
	PathShorter: "the broker's log has become shorter: appending the lost batches again from the raft log",
	PathCopy:    "the replica is missing records that the raft log no longer holds: copying it from a peer's broker",
	PathWiped:   "the broker lost the partition: copying it from a peer's broker",
	PathAdopt:   "the topic was adopted from another broker: copying its records to this broker",
}

func (a *Applier) countRecovery(l *lane, path Path, args ...any) {
	a.countPath(path)
	args = append([]any{"topic", l.name, "partition", l.tp.Partition, "group", l.f.id, "path", path}, args...)
	if path == PathReplay {
		a.log.Debug(recoveryMessages[path], args...)
		return
	}
	if path == PathAdopt {
		a.log.Info(recoveryMessages[path], args...)
		return
	}
	a.log.Warn(recoveryMessages[path], args...)
}

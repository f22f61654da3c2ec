package doctor

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"lockstep/configs"
)

const (
	syncSamples      = 40
	syncBytes        = 4 << 10
	slowSync         = 20 * time.Millisecond
	stalledSync      = time.Second
	fullDiskFraction = 0.90

	// failoverSyncs is the number of sequential fsyncs in a failover: for the votes, and for the new leader's first entries.
	failoverSyncs = 8
	failoverBase  = 300 * time.Millisecond

	whyDataDir = "the node keeps its Raft log in this directory"
)

// diskChecks check data_dir and the broker's log directories. storeTimeout is raft.store_timeout, and logLimit is raft.log_limit_bytes.
func diskChecks(dataDir string, logDirs []string, storeTimeout time.Duration, logLimit int64) []Check {
	checks := []Check{
		{"disk of data_dir", func(context.Context) []Finding { return freeSpaceFindings(nearestExisting(dataDir), uint64(logLimit)) }},
		{"fsync of data_dir", func(ctx context.Context) []Finding { return measureFsync(ctx, nearestExisting(dataDir), storeTimeout) }},
	}
	for _, dir := range logDirs {
		checks = append(checks, Check{"disk of " + dir, func(context.Context) []Finding { return freeSpaceFindings(dir, 0) }})
	}
	return checks
}

func nearestExisting(dir string) string {
	for {
		if _, err := os.Stat(dir); err == nil || dir == filepath.Dir(dir) {
			return dir
		}
		dir = filepath.Dir(dir)
	}
}

func freeSpaceFindings(dir string, need uint64) []Finding {
	var fs syscall.Statfs_t
	if err := syscall.Statfs(dir, &fs); os.IsPermission(err) {
		return unknown(nodeUserAdvice, "you have no permission to access %s", dir)
	} else if err != nil {
		return []Finding{{Severity: Error, What: fmt.Sprintf("%s: %v", dir, err), Why: "the node cannot watch the free space of this disk",
			Next: "correct the path in data_dir or broker.log_dirs, or mount the disk"}}
	}
	unit := uint64(fs.Bsize)
	free := fs.Bavail * unit
	all := fs.Blocks * unit
	what := fmt.Sprintf("%s: %d MiB of %d MiB are free", dir, free>>20, all>>20)
	switch {
	case free < need:
		return []Finding{{Severity: Warning, What: what, Why: fmt.Sprintf("the Raft log may grow to %d MiB (raft.log_limit_bytes) while the broker is down, and a full disk stops the node", need>>20),
			Next: "free disk space, or lower raft.log_limit_bytes"}}
	case all > 0 && float64(all-free) > fullDiskFraction*float64(all):
		return []Finding{{Severity: Warning, What: what, Why: "a full disk stops the broker or the node", Next: "free disk space, or shorten the topics' retention"}}
	}
	return ok("%s", what)
}

// measureFsync measures the disk, because every acknowledgement waits for an fsync.
func measureFsync(ctx context.Context, dir string, storeTimeout time.Duration) []Finding {
	f, err := os.CreateTemp(dir, ".doctor-*")
	if os.IsPermission(err) {
		return []Finding{{Severity: Error, What: "you cannot write in " + dir,
			Why:  whyDataDir + ", and its disk could not be measured",
			Next: nodeUserAdvice}}
	}
	if err != nil {
		return []Finding{{Severity: Error, What: fmt.Sprintf("cannot write in %s: %v", dir, err), Why: whyDataDir,
			Next: "make the directory writable for the user who runs lockstep"}}
	}
	defer func() { _ = os.Remove(f.Name()) }() // a leftover file is small, and does no harm
	defer f.Close()
	var durations []time.Duration
	block := make([]byte, syncBytes)
	for i := range syncSamples {
		if ctx.Err() != nil {
			break
		}
		if _, err := f.WriteAt(block, int64(i)*syncBytes); err != nil {
			return []Finding{{Severity: Error, What: err.Error(), Why: whyDataDir, Next: "check the disk"}}
		}
		begin := time.Now()
		if err := f.Sync(); err != nil {
			return []Finding{{Severity: Error, What: err.Error(), Why: "without fsync no record is durable", Next: "replace the disk"}}
		}
		durations = append(durations, time.Since(begin))
	}
	slices.Sort(durations)
	if len(durations) == 0 {
		return unknown("run doctor again", "no fsync finished in time")
	}
	return syncFindings(dir, durations, storeTimeout)
}

// syncFindings estimates produce latency and failover time from the sorted fsync durations. storeTimeout is 0 if it is not set.
func syncFindings(dir string, durations []time.Duration, storeTimeout time.Duration) []Finding {
	const (
		exact = 10 * time.Microsecond
		rough = 100 * time.Millisecond
	)
	median := durations[len(durations)/2].Round(exact)
	worst := durations[len(durations)-1].Round(exact)
	what := fmt.Sprintf("%s: %d syncs of %d bytes took %s at the median, %s at worst; "+
		"on such disks a produce takes %[4]s more than without Lockstep, besides the network, and a failover about %[6]s",
		dir, len(durations), syncBytes, median, worst, (failoverBase + failoverSyncs*median).Round(rough))

	const faster = "put data_dir on a faster disk, not shared with the broker's logs"
	switch {
	case storeTimeout > 0 && durations[len(durations)-1] > storeTimeout/2:
		return []Finding{{Severity: Error, What: what, Why: fmt.Sprintf("a write that takes longer than raft.store_timeout (%s) stops the node", storeTimeout),
			Next: "remove raft.store_timeout, or use another disk"}}
	case median > slowSync:
		return []Finding{{Severity: Warning, What: what, Why: "every acknowledgement waits for a sync on two nodes", Next: faster}}
	case worst >= stalledSync:
		return []Finding{{Severity: Warning, What: what, Why: "producers wait while the leader's disk stalls, until another node leads", Next: faster}}
	}
	return ok("%s", what)
}

// limitChecks check the limit of open files and the available memory against the node's configuration.
func limitChecks(cfg configs.Config) []Check {
	return []Check{
		{OpenFilesCheck, func(context.Context) []Finding {
			var l syscall.Rlimit
			if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
				return unknown("check ulimit -n", "%v", err)
			}
			if fit := cfg.ShareFiles(l.Cur).Clients; fit < cfg.Limits.MaxConnections {
				return []Finding{{Severity: Warning, What: fmt.Sprintf("%d files may be open, limits.max_connections needs %d", l.Cur, cfg.FilesNeeded()),
					Why: fmt.Sprintf("a node with this limit refuses clients above %d connections", fit), Next: openFilesAdvice(os.DirFS("/"), os.Getenv)}}
			}
			return ok("%d files may be open", l.Cur)
		}},
		{"memory", func(context.Context) []Finding {
			m, err := ReadMemory()
			if err != nil {
				return unknown("compare limits.memory_budget with the machine's memory", "%v", err)
			}
			return memoryFindings(int64(cfg.Limits.MemoryBudget), m)
		}},
	}
}

// OpenFilesCheck names the check of doctor's own limit of open files. A node that runs under systemd has a different limit.
const OpenFilesCheck = "open files"

// openFilesAdvice says how to raise the limit of open files. In a container, the container runtime sets the limit.
func openFilesAdvice(root fs.FS, getenv func(string) string) string {
	const lower = "lower limits.max_connections"
	if getenv("KUBERNETES_SERVICE_HOST") != "" {
		return lower + ": a pod gets its limit from the container runtime of its machine"
	}
	for _, mark := range []string{".dockerenv", "run/.containerenv"} {
		if _, err := fs.Stat(root, mark); err == nil {
			return "raise the container's limit (--ulimit nofile, or ulimits in a compose file), or " + lower
		}
	}
	return "raise LimitNOFILE of the systemd unit (ulimit -n), or " + lower
}

package doctor

import (
	"context"
	"encoding/pem"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"lockstep/configs"
)

const (
	syncs       = 40
	syncBytes   = 4 << 10
	slowSync    = 20 * time.Millisecond
	stalledSync = time.Second
	fullWarn    = 0.90

	// After a leader's process dies, the votes and the new leader's first entries take this many syncs in a row.
	failoverSyncs = 8
	failoverBase  = 300 * time.Millisecond
)

// diskChecks check data_dir and the broker's log directories. storeTimeout and logLimit are the Raft log's settings.
func diskChecks(dataDir string, logDirs []string, storeTimeout time.Duration, logLimit int64) []Check {
	checks := []Check{
		{"disk of data_dir", func(context.Context) []Finding { return space(nearestExisting(dataDir), uint64(logLimit)) }},
		{"fsync of data_dir", func(ctx context.Context) []Finding { return fsync(ctx, nearestExisting(dataDir), storeTimeout) }},
	}
	for _, dir := range logDirs {
		checks = append(checks, Check{"disk of " + dir, func(context.Context) []Finding { return space(dir, 0) }})
	}
	return checks
}

// nearestExisting returns dir, or its nearest parent that exists.
func nearestExisting(dir string) string {
	for {
		if _, err := os.Stat(dir); err == nil || dir == filepath.Dir(dir) {
			return dir
		}
		dir = filepath.Dir(dir)
	}
}

func space(dir string, need uint64) []Finding {
	var fs syscall.Statfs_t
	if err := syscall.Statfs(dir, &fs); os.IsPermission(err) {
		return unknown(runAsNodeUser+"give yourself the right", "you may not look at %s", dir)
	} else if err != nil {
		return []Finding{{Severity: Error, What: fmt.Sprintf("%s: %v", dir, err), Why: "the node keeps its Raft log in this directory",
			Next: "create the directory, and make it writable for the user who runs lockstep"}}
	}
	unit := uint64(fs.Bsize)
	free, all := fs.Bavail*unit, fs.Blocks*unit
	what := fmt.Sprintf("%s: %d MiB of %d MiB are free", dir, free>>20, all>>20)
	switch {
	case free < need:
		return []Finding{{Severity: Warning, What: what, Why: fmt.Sprintf("the Raft log may grow to %d MiB (raft.log_limit_bytes) while the broker is down, and a full disk stops the node", need>>20),
			Next: "free disk space, or lower raft.log_limit_bytes"}}
	case all > 0 && float64(all-free) > fullWarn*float64(all):
		return []Finding{{Severity: Warning, What: what, Why: "a full disk stops the broker or the node", Next: "free disk space, or shorten the topics' retention"}}
	}
	return ok("%s", what)
}

// fsync measures the disk, because every acknowledgement waits for an fsync.
func fsync(ctx context.Context, dir string, storeTimeout time.Duration) []Finding {
	f, err := os.CreateTemp(dir, ".doctor-*")
	if os.IsPermission(err) {
		return []Finding{{Severity: Error, What: "you cannot write in " + dir, Why: "the node keeps its Raft log in this directory, so " +
			"the disk could not be measured",
			Next: runAsNodeUser + "give yourself the right"}}
	}
	if err != nil {
		return []Finding{{Severity: Error, What: fmt.Sprintf("cannot write in %s: %v", dir, err), Why: "the node keeps its Raft log in " +
			"this directory",
			Next: "make the directory writable for the user who runs lockstep"}}
	}
	defer func() { _ = os.Remove(f.Name()) }() // an empty file does no harm
	defer f.Close()
	var took []time.Duration
	block := make([]byte, syncBytes)
	for i := range syncs {
		if ctx.Err() != nil {
			break
		}
		if _, err := f.WriteAt(block, int64(i)*syncBytes); err != nil {
			return []Finding{{Severity: Error, What: err.Error(), Why: "the node keeps its Raft log in this directory", Next: "check the disk"}}
		}
		begin := time.Now()
		if err := f.Sync(); err != nil {
			return []Finding{{Severity: Error, What: err.Error(), Why: "without fsync no record is durable", Next: "replace the disk"}}
		}
		took = append(took, time.Since(begin))
	}
	slices.Sort(took)
	if len(took) == 0 {
		return unknown("try again", "nothing was measured in time")
	}
	return judgeSyncs(dir, took, storeTimeout)
}

// judgeSyncs says what a disk will give. took is sorted, and storeTimeout is 0 if there is none.
func judgeSyncs(dir string, took []time.Duration, storeTimeout time.Duration) []Finding {
	const exact, rough = 10 * time.Microsecond, 100 * time.Millisecond
	median, worst := took[len(took)/2].Round(exact), took[len(took)-1].Round(exact)
	what := fmt.Sprintf("%s: %d syncs of %d bytes took %s at the median, %s at worst; on such disks a produce takes %[4]s more than without Lockstep, "+
		"besides the network, and a failover about %[6]s", dir, len(took), syncBytes, median, worst, (failoverBase + failoverSyncs*median).Round(rough))

	const faster = "put data_dir on a faster disk, not shared with the broker's logs"
	switch {
	case storeTimeout > 0 && took[len(took)-1] > storeTimeout/2:
		return []Finding{{Severity: Error, What: what, Why: fmt.Sprintf("a write that takes longer than raft.store_timeout (%s) stops the node", storeTimeout),
			Next: "remove raft.store_timeout, or use another disk"}}
	case median > slowSync:
		return []Finding{{Severity: Warning, What: what, Why: "every acknowledgement waits for a sync on two nodes", Next: faster}}
	case worst >= stalledSync:
		return []Finding{{Severity: Warning, What: what, Why: "producers wait while the leader's disk stalls, until another node leads", Next: faster}}
	}
	return ok("%s", what)
}

// limitChecks check the limits of the system: open files for connections, and memory for
// the budget.
func limitChecks(cfg configs.Config) []Check {
	return []Check{
		{OpenFilesCheck, func(context.Context) []Finding {
			var l syscall.Rlimit
			if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
				return unknown("check ulimit -n", "%v", err)
			}
			if fit := cfg.ShareFiles(l.Cur).Clients; fit < cfg.Limits.MaxConnections {
				return []Finding{{Severity: Warning, What: fmt.Sprintf("%d files may be open, limits.max_connections needs %d", l.Cur, cfg.FilesNeeded()),
					Why: fmt.Sprintf("a node with this limit refuses clients above %d connections", fit), Next: moreFiles(os.DirFS("/"), os.Getenv)}}
			}
			return ok("%d may be open", l.Cur)
		}},
		{"memory", func(context.Context) []Finding {
			m, err := ReadMemory(os.DirFS("/"))
			if err != nil {
				return unknown("compare limits.memory_budget with the machine's memory", "%v", err)
			}
			return memoryFindings(int64(cfg.Limits.MemoryBudget), m)
		}},
	}
}

// sharedAuthorityCheck warns if the CA in file, which signs operators' certificates, is also used for other certificates. others
// maps configuration keys to the other CA files.
func sharedAuthorityCheck(file string, others map[string]string) Check {
	return Check{"authority of admin.tls", func(context.Context) []Finding {
		own := certificatesIn(file)
		if len(own) == 0 {
			return nil // certificateCheck reports that
		}
		for _, key := range slices.Sorted(maps.Keys(others)) {
			if slices.ContainsFunc(certificatesIn(others[key]), func(c string) bool { return slices.Contains(own, c) }) {
				return []Finding{{Severity: Warning, What: "admin.tls.ca_file and " + key + " share a CA",
					Why: "anyone with a certificate from this CA can change the cluster", Next: "use a separate CA for operators"}}
			}
		}
		return ok("it signs no other certificates")
	}}
}

// certificatesIn returns the certificates of a PEM file, or none if it cannot be read.
func certificatesIn(file string) (out []string) {
	rest, err := os.ReadFile(file)
	if err != nil {
		return nil
	}
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return out
		}
		if block.Type == "CERTIFICATE" {
			out = append(out, string(block.Bytes))
		}
	}
}

// OpenFilesCheck names the check of this process's limit, which a node in a systemd unit does not share.
const OpenFilesCheck = "open files"

package doctor

import (
	"context"
	"slices"

	"lockstep/configs"
	"lockstep/internal/broker"
	"lockstep/internal/segment"
	"lockstep/internal/segment/loaded"
)

// loadedFilesCheck checks that the broker may write the partition folders that the node created from segment files. It must work while
// the broker is down, because a broker that cannot write such a folder does not start.
func loadedFilesCheck(cfg configs.Config, local *broker.Admin) Check {
	return Check{"loaded files", func(ctx context.Context) []Finding {
		stored := loaded.StoredDirs(cfg.DataDir)
		dirs := cfg.Broker.LogDirs
		if len(dirs) == 0 {
			dirs = reportedLogDirs(ctx, local)
		}
		if len(dirs) == 0 {
			dirs = slices.Concat(stored, knownLogDirs(cfg))
		}

		expectsFolders := len(stored) > 0 || cfg.Recovery.WriteSegments && !neverStarted(cfg.DataDir)
		return loadedFindings(slices.Compact(slices.Sorted(slices.Values(dirs))), expectsFolders)
	}}
}

// reportedLogDirs asks the broker for its log directories. It returns nil if the broker is down.
func reportedLogDirs(ctx context.Context, local *broker.Admin) (dirs []string) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout/4)
	defer cancel()

	reported, _ := local.LogDirs(ctx, broker.ScratchTopic, 0) // another check reports a broker that is down
	for _, dir := range reported {
		dirs = append(dirs, dir.Path)
	}
	return dirs
}

// loadedFindings checks the partition folders in the log directories dirs. A read error is reported only with expectsFolders.
func loadedFindings(dirs []string, expectsFolders bool) (found []Finding) {
	if len(dirs) == 0 && expectsFolders {
		return markAdvisesLogDirs(unknown("run doctor again with --set broker.log_dirs=DIR",
			"the broker's log directories are not known, so their permissions were not checked"))
	}

	for _, dir := range segment.LogDirsAt(dirs) {
		switch r := loaded.Examine(dir); {
		case len(r.DeniedFolders) > 0:
			found = append(found, Finding{Severity: Error, What: "the broker may not write " + r.Names(),
				Why: "the node created these folders, and a chmod or a copy has removed the broker's write permission; " +
					"Kafka exits when it rolls the next segment, and does not start with such a folder",
				Next: "as root, run " + r.Command()})
		case r.Err != nil && expectsFolders:
			found = append(found, unknown("run doctor as root", "it is not known whether the broker may write to all folders in %s: %v",
				dir, r.Err)...)
		case r.Folders > 0:
			found = append(found, ok("the broker may write the %d folders that the node made in %s", r.Folders, dir)...)
		}
	}
	return found
}

package doctor

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"lockstep/configs"
	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/kafkaconf"
)

// installedBrokerFile is the file that lockstep init install writes for a new broker, beside the node's secrets.
const installedBrokerFile = "lockstep-kafka.properties"

// wantingLogDirs marks findings whose next step is to set broker.log_dirs.
func wantingLogDirs(found []Finding) []Finding {
	for i := range found {
		found[i].wantsLogDirs = true
	}
	return found
}

// explainStoppedBroker amends the findings if the broker does not respond. Only a running broker names its log directories, so
// the advice to set them would mislead. An empty one may be why it does not run.
func explainStoppedBroker(found []Finding, cfg configs.Config) []Finding {
	down := slices.IndexFunc(found, func(f Finding) bool { return f.Check == "broker" && f.Severity == Error })
	if down < 0 {
		return found
	}

	for i, f := range found {
		if f.wantsLogDirs {
			found[i] = Finding{Check: f.Check, Severity: Unknown, What: "this check needs the broker", Next: "start the broker, then run doctor again"}
		}
	}

	if neverStarted(cfg.DataDir) {
		return found
	}
	return slices.Insert(found, down+1, emptyLogDirs(knownLogDirs(cfg))...)
}

// knownLogDirs returns the log directories that are known without the broker.
func knownLogDirs(cfg configs.Config) []string {
	if len(cfg.Broker.LogDirs) > 0 || cfg.Admin.TokenFile == "" {
		return cfg.Broker.LogDirs
	}

	settings, err := kafkaconf.Read(filepath.Join(filepath.Dir(cfg.Admin.TokenFile), installedBrokerFile))
	if err != nil {
		return nil
	}
	return settings.List("log.dirs")
}

func emptyLogDirs(dirs []string) (found []Finding) {
	for _, dir := range dirs {
		files, err := os.ReadDir(dir)
		used := slices.ContainsFunc(files, func(f fs.DirEntry) bool { return f.Name() != "lost+found" })
		if used || err != nil && !os.IsNotExist(err) {
			continue
		}

		found = append(found, Finding{Check: "broker", Severity: Warning, What: "its log directory " + dir + " is empty or missing",
			Why:  "its disk is not mounted or was replaced, and Kafka does not start on storage that is not formatted",
			Next: "mount the disk; if it is lost: " + status.LostBrokerDisk})
	}
	return found
}

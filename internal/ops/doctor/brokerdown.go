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

// installedBrokerFile is the file that lockstep init install writes for a new broker, in the directory of the node's secrets.
const installedBrokerFile = "lockstep-kafka.properties"

// markAdvisesLogDirs marks findings whose next step is to set broker.log_dirs.
func markAdvisesLogDirs(found []Finding) []Finding {
	for i := range found {
		found[i].advisesLogDirs = true
	}
	return found
}

// explainStoppedBroker adjusts the findings if the broker does not respond. It removes the advice to set broker.log_dirs, because the
// broker may report its directories once it runs. It adds a warning for each empty log directory, which may be why the broker is down.
func explainStoppedBroker(found []Finding, cfg configs.Config) []Finding {
	down := slices.IndexFunc(found, func(f Finding) bool { return f.Check == "broker" && f.Severity == Error })
	if down < 0 {
		return found
	}

	for i, f := range found {
		if f.advisesLogDirs {
			found[i] = Finding{Check: f.Check, Severity: Unknown, What: "this check needs the broker", Next: startBrokerAdvice}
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

		found = append(found, Finding{Check: "broker", Severity: Warning, What: "the broker's log directory " + dir + " is empty or missing",
			Why:  "the disk is not mounted or was replaced, and Kafka does not start on storage that is not formatted",
			Next: "mount the disk; if it is lost: " + status.LostBrokerDisk})
	}
	return found
}

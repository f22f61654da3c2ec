package doctor

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"lockstep/configs"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/store"
)

// backupCheck reads the backup store and its newest restore point. It does not test write access, which lockstep status reports.
func backupCheck(cfg configs.Config) Check {
	return Check{"backup", func(ctx context.Context) []Finding {
		b := cfg.Backup
		if b.To == "" {
			return ok("backup.to is not set on this node: replication does not protect against mistakes such as a deleted topic; " +
				"sudo lockstep backup enable turns the backup on")
		}
		a, err := archive.New(b)
		if err != nil {
			return []Finding{{Severity: Error, What: err.Error(), Why: "nothing is backed up", Next: "run sudo lockstep backup enable, or correct backup.key_file"}}
		}
		found := storeFindings(ctx, a, b.To)
		for _, c := range store.Concerns(ctx, a.Store) { // Concerns uses the responses that storeFindings received
			found = append(found, Finding{Severity: Warning, What: "the backup " + c.What, Why: c.Why, Next: c.Step()})
		}
		if filepath.IsAbs(b.To) && sameDisk(b.To, cfg.DataDir) {
			found = append(found, Finding{Severity: Warning, What: b.To + " is on the disk of data_dir",
				Why:  "the backup can fill that disk, and is lost if the disk fails",
				Next: "set backup.to to a bucket, or to a directory on another machine"})
		}
		if b.KeyFile == configs.NoKey {
			found = append(found, Finding{Severity: Warning, What: "the backup is not encrypted",
				Why: "anyone who can read the store can read every record", Next: "set backup.key_file"})
		}
		return found
	}}
}

func storeFindings(ctx context.Context, a *archive.Archive, to string) []Finding {
	l, err := a.List(ctx, "")
	switch {
	case ctx.Err() != nil:
		return unknown("run lockstep backup list", "%s was not listed in time", to)
	case err != nil:
		return []Finding{{Severity: Error, What: err.Error(), Why: "nothing is backed up, and nothing can be restored", Next: "correct the settings under backup"}}
	case len(l.Generations) == 0:
		return ok("%s can be read, and has no restore points yet", to)
	}
	var newest archive.Point
	for _, g := range l.Generations {
		if p, found := g.Newest(time.Time{}, false); found && p.TimeMs >= newest.TimeMs {
			newest = p
		}
	}
	for _, err := range a.Headers(ctx, []archive.Point{newest}) {
		if err != nil {
			return []Finding{{Severity: Warning, What: err.Error(), Why: "this node could not restore the newest restore point", Next: "run lockstep backup verify"}}
		}
	}
	return ok("%s has a restore point from %s", to, archive.FormatTime(newest.Time()))
}

func sameDisk(a, b string) bool {
	device := func(path string) any {
		if info, err := os.Stat(path); err == nil {
			return info.Sys().(*syscall.Stat_t).Dev
		}
		return path
	}
	return device(a) == device(b)
}

package nodeunit

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/configs"
)

// BackupNeeds returns what a node needs for its backup.
func BackupNeeds(b configs.Backup) (needs []Need) {
	if b.To == "" {
		return nil
	}
	if filepath.IsAbs(b.To) {
		needs = append(needs, Need{Setting: "backup.to", Path: b.To, Write: b.Interval > 0})
	}
	if b.KeyFile != configs.NoKey {
		needs = append(needs, Need{Setting: "backup.key_file", Path: b.KeyFile})
	}
	if b.S3.CredentialsFile != "" {
		needs = append(needs, Need{Setting: "backup.s3.credentials_file", Path: b.S3.CredentialsFile})
	}
	return needs
}

// needsOf returns the backup's needs, and every other file that a setting names.
func needsOf(e configs.Effective) (needs []Need) {
	for _, s := range e.Settings() {
		if strings.HasSuffix(s.Key, "_file") && !strings.HasPrefix(s.Key, "backup.") && filepath.IsAbs(s.Value) {
			needs = append(needs, Need{Setting: s.Key, Path: s.Value})
		}
	}
	needs = slices.DeleteFunc(needs, func(n Need) bool {
		_, err := os.Stat(n.Path)
		return err != nil // other checks report a missing file, if it is needed
	})
	if e.Config.Node.Witness {
		return needs
	}
	return append(needs, BackupNeeds(e.Config.Backup)...)
}

// CheckRights returns what the unit would be denied with a configuration. It returns nothing if the configuration is not for the
// unit's node, or if the caller is not root, whose own checks would pass for any file.
func CheckRights(ctx context.Context, e configs.Effective) (denied []string) {
	if os.Geteuid() != 0 {
		return nil
	}
	u := Find(ctx)
	if u == nil {
		return nil
	}
	if own, err := configs.Read(u.ConfigFile(), nil, nil); e.File != u.ConfigFile() && (err != nil || own.DataDir != e.Config.DataDir) {
		return nil
	}

	denied, err := u.Check(ctx, needsOf(e))
	if err != nil {
		return []string{err.Error()}
	}
	return denied
}

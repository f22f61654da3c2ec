package fsm

import "github.com/twmb/franz-go/pkg/kerr"

// BackupLevel is the feature level from which the catalog keeps BackupNotes.
const BackupLevel = 10

// maxBackupNotes is several times what an uploader writes.
const maxBackupNotes = 64 << 10

// BackupNotes is the backup's replicated metadata, so that the uploading node need not trust its memory or the backup store. Only
// package backup parses Text. As a command it is a compare-and-set: Number must be the current number plus 1.
type BackupNotes struct {
	Number uint64 `json:"number"`
	Text   string `json:"text"`
}

// noteBackup does not bump the catalog's version. Otherwise each restore point would be a change that triggers another.
func (c *Catalog) noteBackup(a BackupNotes) Result {
	switch {
	case c.FeatureLevel < BackupLevel:
		return rejected(kerr.UnsupportedVersion.Code, "notes of the backup need feature level %d: upgrade all nodes", BackupLevel)
	case len(a.Text) > maxBackupNotes:
		return rejected(kerr.InvalidRequest.Code, "notes of the backup have at most %d bytes", maxBackupNotes)
	case a.Number != c.Backup.Number+1:
		return rejected(kerr.InvalidUpdateVersion.Code, "another node has changed the notes of the backup meanwhile")
	}
	c.Backup = a
	return Result{}
}

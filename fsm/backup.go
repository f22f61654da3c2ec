package fsm

import "github.com/twmb/franz-go/pkg/kerr"

// BackupLevel is the feature level from which the catalog keeps BackupNotes.
const BackupLevel = 10

// maxBackupNotes is several times what an uploader writes.
const maxBackupNotes = 64 << 10

// BackupNotes are what the cluster knows of its own backup, so that no uploader has to trust its memory or the store's
// content. Only package backup reads the text. As a command, they replace the notes whose number is one less.
type BackupNotes struct {
	Number uint64 `json:"number"`
	Text   string `json:"text"`
}

// noteBackup leaves the catalog's version alone. Otherwise each backup point would be a change that needs the next.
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

package fsm

import (
	"strings"
	"testing"
)

func TestBackupNotes(t *testing.T) {
	c := withWitness(t)
	first := BackupNotes{Number: 1, Text: `{"a":"<b>"}`}
	c.do("feature level 10", KindNoteBackup, first)
	c.do("", KindRaiseFeatureLevel, RaiseFeatureLevel{Level: BackupLevel})
	version := c.Catalog.Version
	c.do("", KindNoteBackup, first)
	c.do("another node has changed", KindNoteBackup, BackupNotes{Number: 1, Text: "late"})
	c.do("another node has changed", KindNoteBackup, BackupNotes{Number: 3, Text: "early"})
	c.do("at most", KindNoteBackup, BackupNotes{Number: 2, Text: strings.Repeat("x", maxBackupNotes+1)})
	if got := reload(t, c.Group).Catalog; got.Backup != first || got.Version != version {
		t.Errorf("%+v, and the version went from %d to %d", got.Backup, version, got.Version)
	}
}

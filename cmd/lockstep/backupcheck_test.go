package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lockstep/internal/cluster/status"
)

func TestBackupCheck(t *testing.T) {
	for _, c := range []struct {
		backup *status.Backup
		maxAge time.Duration
		want   string
	}{
		{&status.Backup{Age: 5, Problem: "one attempt has failed"}, 0, ""},
		{&status.Backup{Age: 600, Stopped: true}, time.Hour, ""},
		{&status.Backup{Age: 600, Stopped: true, Problem: "the store is full"}, 0, "no complete restore point for 10 min: the store is full"},
		{&status.Backup{Age: 90}, time.Minute, "no complete restore point for"},
		{&status.Backup{Age: -1, Copying: true}, time.Hour, "no complete restore point that"},
		{&status.Backup{Age: -1, Damaged: true}, time.Hour, "damaged or gone"},
		{&status.Backup{ReadOnly: true}, 0, "backup enable"},
		{nil, 0, "backup enable"},
	} {
		if err := checkBackup(c.backup, nil, c.maxAge); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v within %s: got %v, want %q", c.backup, c.maxAge, err, c.want)
		}
	}
}

func TestBackupOfANodeThatIsDownIsNotCalledOff(t *testing.T) {
	st := sampleStatus()
	st.Nodes[0].Alive = false
	if err := checkBackup(st.Backup, st.DownNodes(), 0); err == nil || !strings.Contains(err.Error(), "start node 1") {
		t.Errorf("backup check says %v", err)
	}

	out, _, _ := runCommand(rootCommand(), "status", "--admin", serveStatus(t, &st))
	if !strings.Contains(out, "backup: not running; it may be paused, if backup.to is set only on node 1") {
		t.Errorf("status says:\n%s", out)
	}
}

func TestRootServesNoOtherUsersDataDir(t *testing.T) {
	dir := t.TempDir()
	if os.Geteuid() == 0 {
		if err := checkDataDirOwner(dir, 0); err != nil {
			t.Errorf("root's own directory: %v", err)
		}
		if err := os.Chown(dir, 4711, -1); err != nil {
			t.Fatal(err)
		}
	}

	if err := checkDataDirOwner(dir, 0); err == nil || !strings.Contains(err.Error(), "sudo systemctl start lockstep") {
		t.Errorf("root gets %v", err)
	}
	if own, missing := checkDataDirOwner(dir, 4711), checkDataDirOwner(filepath.Join(dir, "new"), 0); own != nil || missing != nil {
		t.Errorf("the owner gets %v, and a new directory %v", own, missing)
	}
}

package leaving

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

var forced = State{Stage: Left, Kept: 1, Forced: true}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestForcedDepartureNeedsOnePlace(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	must(t, os.WriteFile(file, nil, 0o600))
	broken := filepath.Join(file, "below")

	if err := (Machine{DataDir: broken, ConfigFile: broken}).Write(forced); err == nil {
		t.Error("nothing keeps the node from starting, and the write has succeeded")
	}

	container := Machine{DataDir: filepath.Join(dir, "deleted"), ConfigFile: filepath.Join(dir, "missing", "lockstep.yaml")}
	must(t, container.Write(forced))
	if _, err := OpenSwitch(container.DataDir); !errors.Is(err, ErrLeft) {
		t.Errorf("with a note in data_dir, the start returns %v", err)
	}

	lostDisk := Machine{DataDir: broken, ConfigFile: filepath.Join(dir, "lockstep.yaml")}
	must(t, lostDisk.Write(forced))
	if err := lostDisk.CheckStart(); !errors.Is(err, ErrLeft) {
		t.Errorf("with a note beside the configuration, the start returns %v", err)
	}
}

func TestRootFollowsNoLinkInDataDir(t *testing.T) {
	m := Machine{DataDir: t.TempDir()}
	other := filepath.Join(t.TempDir(), "other")
	must(t, os.Symlink(other, filepath.Join(m.DataDir, FileName)))

	must(t, m.Write(forced))
	if _, err := os.Stat(other); err == nil {
		t.Error("a file outside data_dir was written")
	}
}

func TestProcessWaitsForTheHandBack(t *testing.T) {
	m := Machine{DataDir: t.TempDir()}
	must(t, m.Write(State{Stage: Left, Kept: 1, HandBack: true}))

	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		time.AfterFunc(time.Minute, func() { must(t, m.Write(State{Stage: Left, Kept: 1})) })
		AwaitHandBack(t.Context(), m.DataDir)
		if took := time.Since(began); took < time.Minute || took > time.Minute+time.Second {
			t.Errorf("the process has waited for %s, and the command for a minute", took)
		}
	})
}

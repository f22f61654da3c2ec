package migrate

import (
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/adopt/leaving"
	"lockstep/internal/node/firstwrite"
	"lockstep/internal/node/prescanfile"
)

// withFiles returns a migration whose data_dir has these files, and also holds the broker's records and the backup.
func withFiles(t *testing.T, files map[string]string) *migration {
	dir := t.TempDir()
	m := &migration{Out: io.Discard, Config: configs.Default(), ConfigFile: filepath.Join(t.TempDir(), "lockstep.yaml")}
	m.Config.DataDir, m.Config.Backup.To, m.Broker.LogDirs = dir, filepath.Join(dir, "backup"), []string{filepath.Join(dir, "kafka/logs")}

	all := make(map[string]string)
	for _, name := range []string{"kafka/logs/meta.properties", "backup/point", prescanfile.Name, "bindings.db"} {
		all[filepath.Join(dir, name)] = ""
	}
	for name, text := range files {
		all[filepath.Join(dir, name)] = text
	}
	for path, text := range all {
		if os.MkdirAll(filepath.Dir(path), 0o700) != nil || os.WriteFile(path, []byte(text), 0o600) != nil {
			t.Fatal("cannot write ", path)
		}
	}
	return m
}

func TestOnlyStateThatIsOverIsSetAside(t *testing.T) {
	for name, c := range map[string]struct {
		files map[string]string
		moves bool
	}{
		"in use":   {nil, false},
		"closed":   {map[string]string{leaving.FileName: `{"stage":"closed","kept":1}`}, false},
		"left":     {map[string]string{leaving.FileName: `{"stage":"left","kept":1}`}, true},
		"no write": {map[string]string{firstwrite.FileName: ""}, true},
	} {
		m := withFiles(t, c.files)
		if err := m.setStateAside(); err != nil {
			t.Fatal(name, err)
		}

		entries, _ := os.ReadDir(m.Config.DataDir)
		var names []string
		for _, e := range entries {
			names = append(names, e.Name())
		}
		aside, _ := filepath.Glob(filepath.Join(m.Config.DataDir, earlierPrefix+"*", "bindings.db"))
		if len(aside) > 0 != c.moves || slices.Contains(names, "bindings.db") == c.moves {
			t.Errorf("%s: data_dir has %q", name, names)
		}
		names = slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(name, earlierPrefix) })
		if c.moves && !slices.Equal(names, []string{"backup", prescanfile.Name, "kafka"}) {
			t.Errorf("%s: %q stay", name, names)
		}
	}
}

func TestOnlyOneCommandIsUnfinished(t *testing.T) {
	config := filepath.Join(t.TempDir(), "lockstep.yaml")
	written := record{Command: migrateCommand, Unit: "kafka.service", File: "/etc/kafka/server.properties"}
	if err := written.write(config); err != nil {
		t.Fatal(err)
	}

	if r, err := readRecord(config, migrateCommand); err != nil || !reflect.DeepEqual(r.Broker, written.Broker) {
		t.Errorf("%+v: %v", r, err)
	}
	if _, err := readRecord(config, leaveCommand); err == nil || !strings.Contains(err.Error(), migrateCommand+" has not finished") {
		t.Errorf("leaving would begin: %v", err)
	}

	lock, err := lockMachine(config)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	if _, err := lockMachine(config); err == nil {
		t.Error("two commands run at once")
	}
}

func FuzzDecodeRecord(f *testing.F) {
	f.Add([]byte(`{"command":"lockstep migrate","unit":"kafka.service","file":"/a","topics":{"t":{"retention.ms":"1"}}}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if r, err := decodeRecord(raw); err == nil && (r.Unit == "" || !filepath.IsAbs(r.File)) {
			t.Errorf("%+v", r)
		}
	})
}

func TestBackupNeedsRoomForItsFirstCopy(t *testing.T) {
	m := withFiles(t, nil)
	m.Config.Backup.To, m.Config.Disk.Reserve = filepath.Join(m.Config.DataDir, "not", "yet"), 1
	if err := m.checkBackupRoom(1); err != nil {
		t.Error(err)
	}
	if err := m.checkBackupRoom(1 << 60); err == nil {
		t.Error("a backup that is larger than the disk is accepted")
	}
}

func TestNodeMayStartAgainAfterAForcedDepartureIsSetAside(t *testing.T) {
	m := withFiles(t, nil)
	if err := m.machine().Write(leaving.State{Stage: leaving.Left, Kept: 1, Forced: true}); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(m.Config.DataDir); err != nil {
		t.Fatal(err)
	}

	if err := m.setStateAside(); err != nil {
		t.Fatal(err)
	}
	if err := m.machine().CheckStart(); err != nil {
		t.Error(err)
	}
}

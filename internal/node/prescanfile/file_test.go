package prescanfile

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"lockstep/configs"
)

func TestNodeCanReadWhatTheDoctorSaves(t *testing.T) {
	dir, group := t.TempDir(), os.Getegid()
	if os.Geteuid() == 0 {
		group = 65532
	}
	cfg := configs.Config{DataDir: filepath.Join(dir, "not/yet")}
	cfg.Raft.TLS.CAFile, cfg.Raft.TLS.KeyFile = filepath.Join(dir, "ca.crt"), filepath.Join(dir, "node.key")
	if err := errors.Join(os.WriteFile(cfg.Raft.TLS.KeyFile, nil, 0o600), os.Chown(cfg.Raft.TLS.KeyFile, -1, group), os.Chown(dir, -1, group)); err != nil {
		t.Fatal(err)
	}
	savedIn := func(want string) {
		t.Helper()
		if err := Of(cfg).Save([]byte("read")); err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(filepath.Join(want, Name))
		if err != nil || info.Mode() != 0o640 || int(info.Sys().(*syscall.Stat_t).Gid) != group {
			t.Errorf("in %s: %+v, %v", want, info, err)
		}
	}
	savedIn(cfg.DataDir)

	if err := os.WriteFile(filepath.Join(dir, ContainersFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	savedIn(dir)
}

func TestRootDoesNotGuessTheOwnerOfDataDir(t *testing.T) {
	for _, mode := range []os.FileMode{0o770, 0o777} {
		shared := t.TempDir()
		if err := os.Chmod(shared, mode); err != nil {
			t.Fatal(err)
		}

		err := Of(configs.Config{DataDir: filepath.Join(shared, "data")}).Save(nil)
		made, _ := os.ReadDir(shared)
		if root := os.Geteuid() == 0; (err != nil) != root || (len(made) == 0) != root {
			t.Errorf("in a directory of mode %o: %v, and %v is made", mode, err, made)
		}
	}
}

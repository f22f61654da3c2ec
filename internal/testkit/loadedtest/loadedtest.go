// Package loadedtest makes a log directory in which a broker has loaded the files of another user. It needs root.
package loadedtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"lockstep/internal/sys/acl"
)

// Users that the machine need not know.
const (
	Broker    = 64991
	OtherNode = 64992
)

// What operators do, as scripts for Dir.Run.
const (
	Chmod    = "chmod -R go-w ."
	PlainTar = "mkdir copy && tar -cf - orders-0 | tar -xpf - -C copy && rm -r orders-0 && mv copy/orders-0 . && rmdir copy"
)

// Dir is a log directory. Its folder orders-0 was loaded, own-0 is the broker's, and waiting-0 is not loaded yet.
type Dir struct {
	t    *testing.T
	Path string
}

// New makes a Dir whose node runs as a user.
func New(t *testing.T, node int) Dir { return At(t, t.TempDir(), node) }

// At is New in a directory that exists.
func At(t *testing.T, path string, node int) Dir {
	if os.Geteuid() != 0 {
		t.Skip("cannot run: it needs root, for files of several users")
	}

	d := Dir{t, path}
	d.Run(fmt.Sprintf(`umask 022 && chmod 755 . && mkdir orders-0 own-0 waiting-0 &&
		touch meta.properties orders-0/partition.metadata own-0/partition.metadata orders-0/0.log own-0/0.log waiting-0/0.log &&
		chown -R %[1]d:%[1]d . && chown %[2]d:%[2]d orders-0 orders-0/0.log waiting-0 waiting-0/0.log`, Broker, node))

	for name, mode := range map[string]os.FileMode{"orders-0": 0o755, "orders-0/0.log": 0o644} {
		f, err := os.Open(filepath.Join(path, name))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()

		if err := acl.Of(mode).With(acl.Entry{Tag: acl.User, Rights: uint16(mode >> 6), ID: Broker}).Write(f); err != nil {
			t.Skipf("cannot run: it needs a file system with ACLs: %v", err)
		}
	}
	return d
}

// Run runs a script in the directory, as root.
func (d Dir) Run(script string) {
	d.t.Helper()
	cmd := exec.Command("sh", "-c", script)
	cmd.Dir = d.Path
	if out, err := cmd.CombinedOutput(); err != nil {
		d.t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// BrokerMayWrite tries what a broker does with the loaded folder.
func (d Dir) BrokerMayWrite() bool {
	d.t.Helper()
	dir, err := os.Open(d.Path)
	if err != nil {
		d.t.Fatal(err)
	}
	defer dir.Close()

	// By the descriptor, because the broker's user may not pass the directories above.
	cmd := exec.Command("sh", "-c", "cd -P /proc/self/fd/3 && : >>orders-0/0.log && : >orders-0/next && rm orders-0/next")
	cmd.Dir, cmd.ExtraFiles = "/", []*os.File{dir}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: Broker, Gid: Broker}}
	return cmd.Run() == nil
}

// Owner returns the user of a file in the directory.
func (d Dir) Owner(name string) int {
	d.t.Helper()
	info, err := os.Lstat(filepath.Join(d.Path, name))
	if err != nil {
		d.t.Fatal(err)
	}
	return int(info.Sys().(*syscall.Stat_t).Uid)
}

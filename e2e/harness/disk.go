//go:build e2e

package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
	"unsafe"
)

// Disk is an ext4 file system in a file, mounted for one test.
type Disk struct{ Dir, image, loop string }

// MountDisk makes one and mounts it. It needs root and ext4: without them the
// test cannot run and says so.
func MountDisk(t *testing.T, bytes int64, mkfsFlags ...string) *Disk {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("cannot run: only root may mount a file system")
	}
	base := RunDir(t)
	d := &Disk{Dir: filepath.Join(base, "disk"), image: filepath.Join(base, "disk.img")}
	if err := errors.Join(os.Mkdir(d.Dir, 0o755), os.WriteFile(d.image, nil, 0o600), os.Truncate(d.image, bytes)); err != nil {
		t.Fatal(err)
	}
	flags := append(mkfsFlags, "-q", "-F", "-E", "lazy_itable_init=1,lazy_journal_init=1", d.image)
	if err := RunCommand("mkfs.ext4", flags...); err != nil {
		t.Fatal(err)
	}
	if err := d.mount(); err != nil {
		t.Skipf("cannot run: this machine lets nobody mount a file: %v", err)
	}
	t.Cleanup(func() {
		if err := d.unmount(); err != nil {
			t.Error(err)
		}
	})
	return d
}

func (d *Disk) mount() error {
	out, err := exec.Command("losetup", "--find", "--show", d.image).Output()
	if err != nil {
		return fmt.Errorf("losetup %s: %w", d.image, err)
	}
	d.loop = strings.TrimSpace(string(out))
	if err := syscall.Mount(d.loop, d.Dir, "ext4", 0, ""); err != nil {
		return errors.Join(fmt.Errorf("mount %s: %w", d.loop, err), RunCommand("losetup", "--detach", d.loop))
	}
	return nil
}

// unmount returns when the kernel has let go of the file system: a process that
// was killed may hold its files for a moment longer.
func (d *Disk) unmount() error {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	err := WaitUntil(ctx, 50*time.Millisecond, func(context.Context) error { return syscall.Unmount(d.Dir, 0) })
	if err != nil {
		return fmt.Errorf("unmount %s: %w", d.Dir, err)
	}
	return RunCommand("losetup", "--detach", d.loop)
}

// CutPower drops everything that was not synced (EXT4_IOC_SHUTDOWN with
// EXT4_GOING_FLAGS_NOLOGFLUSH). The file system fails all use from then on.
func (d *Disk) CutPower() error {
	f, err := os.Open(d.Dir)
	if err != nil {
		return fmt.Errorf("cut the power: %w", err)
	}
	defer f.Close()
	return shutdownFS(f)
}

// Remount is the machine that comes up again: the journal is replayed.
func (d *Disk) Remount() error {
	if err := d.unmount(); err != nil {
		return err
	}
	return d.mount()
}

// RunCommand runs a short command, also after its test has ended.
func RunCommand(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, out)
	}
	return nil
}

// Linux's EXT4_IOC_SHUTDOWN, _IOR('X', 125, __u32), and the flag that leaves
// the journal unwritten, too.
const (
	ioctlShutdown = 0x8004587d
	noLogFlush    = 2
)

// shutdownFS shuts down the file system that f is on.
func shutdownFS(f *os.File) error {
	flags := uint32(noLogFlush)
	_, _, errno := syscall.Syscall(syscall.SYS_IOCTL, f.Fd(), ioctlShutdown, uintptr(unsafe.Pointer(&flags)))
	if errno != 0 {
		return fmt.Errorf("shut the file system down: %w", errno)
	}
	return nil
}

// WithoutStore makes a backup to a directory stall during f, so that it knows nothing of what f writes.
func WithoutStore(t *testing.T, store string, f func()) {
	t.Helper()
	if err := errors.Join(os.Rename(store, store+".away"), os.WriteFile(store, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	f()
	if err := errors.Join(os.Remove(store), os.Rename(store+".away", store)); err != nil {
		t.Fatal(err)
	}
}

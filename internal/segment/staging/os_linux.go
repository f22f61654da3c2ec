package staging

import (
	"errors"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// mayBeUnmapped reports whether uid may be the placeholder for a user that has no id in this user namespace.
func mayBeUnmapped(uid int) bool {
	const overflowUID = 65534
	if uid != overflowUID {
		return false
	}

	raw, err := os.ReadFile("/proc/self/uid_map")
	return err == nil && !slices.Equal(strings.Fields(string(raw)), []string{"0", "0", "4294967295"})
}

// writeBack waits for the file's previous write-back, and starts one for its remaining dirty pages. It does not make them durable.
func writeBack(f *os.File) error {
	err := unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
	if errors.Is(err, errors.ErrUnsupported) {
		return f.Sync()
	}
	return err
}

// setDirect turns direct I/O, which bypasses the page cache, on or off.
func setDirect(f *os.File, direct bool) error {
	flags, err := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0)
	if err != nil {
		return err
	}

	flags &^= unix.O_DIRECT
	if direct {
		flags |= unix.O_DIRECT
	}
	_, err = unix.FcntlInt(f.Fd(), unix.F_SETFL, flags)
	return err
}

package staging

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"math"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// setACL gives a file this mode, and one more user the owner's rights. The format is that of linux/posix_acl_xattr.h.
func setACL(f *os.File, uid int, mode fs.FileMode) error {
	const (
		version                         = 2
		owner, user, group, mask, other = 0x01, 0x02, 0x04, 0x10, 0x20
		noID                            = math.MaxUint32
	)

	raw := binary.LittleEndian.AppendUint32(nil, version)
	add := func(tag uint16, rights fs.FileMode, id uint32) {
		raw = binary.LittleEndian.AppendUint16(raw, tag)
		raw = binary.LittleEndian.AppendUint16(raw, uint16(rights&0o7))
		raw = binary.LittleEndian.AppendUint32(raw, id)
	}
	add(owner, mode>>6, noID)
	add(user, mode>>6, uint32(uid))
	add(group, mode>>3, noID)
	add(mask, mode>>6, noID)
	add(other, mode, noID)
	return unix.Fsetxattr(int(f.Fd()), "system.posix_acl_access", raw, 0)
}

// mayBeUnmapped reports whether a file's owner may stand for a user that this user namespace has no id for.
func mayBeUnmapped(uid int) bool {
	const overflowUID = 65534
	if uid != overflowUID {
		return false
	}

	raw, err := os.ReadFile("/proc/self/uid_map")
	return err == nil && !slices.Equal(strings.Fields(string(raw)), []string{"0", "0", "4294967295"})
}

// writeBack waits for what the disk was given of a file before, and gives it the rest. It makes nothing durable.
func writeBack(f *os.File) error {
	err := unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
	if errors.Is(err, errors.ErrUnsupported) {
		return f.Sync()
	}
	return err
}

// setDirect says whether writes bypass the page cache.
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

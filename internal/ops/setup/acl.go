package setup

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"slices"

	"golang.org/x/sys/unix"
)

// Linux keeps a POSIX ACL in an extended attribute: a version of four bytes, and the entries in the order of their tags.
const (
	aclAttribute = "system.posix_acl_access"
	aclVersion   = 2
	aclHeadLen   = 4
	aclMaxLen    = 64 << 10

	aclOwner    = 0x01
	aclUser     = 0x02
	aclOwnGroup = 0x04
	aclGroup    = 0x08
	aclMask     = 0x10
	aclOthers   = 0x20
)

type aclEntry struct {
	Tag, Rights uint16
	ID          uint32 // only of aclUser and aclGroup
}

// admitGroup lets a further group create files in a directory. Those get the directory's own group, so that the broker can
// still write them in a copy that has lost its ACLs.
func admitGroup(dir string, gid int) error {
	if runtime.GOOS != "linux" {
		return errors.ErrUnsupported
	}

	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	acl, err := readACL(dir, info.Mode())
	if err != nil {
		return err
	}

	raw := binary.LittleEndian.AppendUint32(nil, aclVersion)
	raw, err = binary.Append(raw, binary.LittleEndian, withGroup(acl, uint32(gid)))
	if err != nil {
		return err
	}

	if err := os.Chmod(dir, info.Mode()|fs.ModeSetgid); err != nil {
		return err
	}
	return unix.Setxattr(dir, aclAttribute, raw, 0)
}

// withGroup adds all rights for a group. That opens the mask, so the other entries lose what it has denied them.
func withGroup(old []aclEntry, gid uint32) []aclEntry {
	mask := uint16(0o7)
	if i := slices.IndexFunc(old, func(e aclEntry) bool { return e.Tag == aclMask }); i >= 0 {
		mask = old[i].Rights
	}

	acl := []aclEntry{{Tag: aclGroup, Rights: 0o7, ID: gid}, {Tag: aclMask, Rights: 0o7}}
	for _, e := range old {
		switch {
		case e.Tag == aclMask, e.Tag == aclGroup && e.ID == gid:
			continue
		case e.Tag == aclUser, e.Tag == aclOwnGroup, e.Tag == aclGroup:
			e.Rights &= mask
		}
		acl = append(acl, e)
	}

	slices.SortFunc(acl, func(a, b aclEntry) int { return cmp.Or(cmp.Compare(a.Tag, b.Tag), cmp.Compare(a.ID, b.ID)) })
	return acl
}

// readACL returns a directory's ACL, or else the one that its mode stands for.
func readACL(dir string, mode fs.FileMode) ([]aclEntry, error) {
	raw := make([]byte, aclMaxLen)
	n, err := unix.Getxattr(dir, aclAttribute, raw)
	switch {
	case errors.Is(err, unix.ENODATA):
		bits := uint16(mode.Perm())
		return []aclEntry{{Tag: aclOwner, Rights: bits >> 6}, {Tag: aclOwnGroup, Rights: bits >> 3 & 0o7}, {Tag: aclOthers, Rights: bits & 0o7}}, nil
	case err != nil:
		return nil, err
	case n < aclHeadLen || binary.LittleEndian.Uint32(raw) != aclVersion:
		return nil, fmt.Errorf("an ACL of an unknown version: %w", errors.ErrUnsupported)
	}

	acl := make([]aclEntry, (n-aclHeadLen)/binary.Size(aclEntry{}))
	_, err = binary.Decode(raw[aclHeadLen:n], binary.LittleEndian, acl)
	return acl, err
}

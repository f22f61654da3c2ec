// Package acl reads and writes the POSIX ACLs of files, on Linux.
package acl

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

// Linux keeps an ACL in an extended attribute: a version of four bytes, and the entries in the order of their tags.
const (
	attribute = "system.posix_acl_access"
	version   = 2
	headLen   = 4
	maxLen    = 64 << 10
)

// Tag says whom an entry is for.
type Tag uint16

// The tags of linux/posix_acl.h. Mask limits User, OwnGroup and Group. chmod sets it with the group's bits.
const (
	Owner    Tag = 0x01
	User     Tag = 0x02
	OwnGroup Tag = 0x04
	Group    Tag = 0x08
	Mask     Tag = 0x10
	Others   Tag = 0x20
)

// Entry gives rights, in the three bits of a mode.
type Entry struct {
	Tag    Tag
	Rights uint16
	ID     uint32 // only of User and Group
}

// List is an ACL.
type List []Entry

// Of returns the ACL that a mode stands for.
func Of(mode fs.FileMode) List {
	bits := uint16(mode.Perm())
	return List{{Tag: Owner, Rights: bits >> 6}, {Tag: OwnGroup, Rights: bits >> 3 & 0o7}, {Tag: Others, Rights: bits & 0o7}}
}

// Read returns a file's ACL, or else that of its mode.
func Read(path string, mode fs.FileMode) (List, error) {
	if runtime.GOOS != "linux" {
		return Of(mode), nil
	}

	raw := make([]byte, 256)
	n, err := unix.Getxattr(path, attribute, raw)
	if errors.Is(err, unix.ERANGE) {
		raw = make([]byte, maxLen)
		n, err = unix.Getxattr(path, attribute, raw)
	}
	switch {
	case errors.Is(err, unix.ENODATA), errors.Is(err, errors.ErrUnsupported):
		return Of(mode), nil
	case err != nil:
		return nil, &fs.PathError{Op: "read the ACL of", Path: path, Err: err}
	case n < headLen || binary.LittleEndian.Uint32(raw) != version:
		return nil, fmt.Errorf("%s has an ACL of an unknown version: %w", path, errors.ErrUnsupported)
	}

	l := make(List, (n-headLen)/binary.Size(Entry{}))
	_, err = binary.Decode(raw[headLen:n], binary.LittleEndian, l)
	return l, err
}

// Write sets a file's ACL, and with it its mode.
func (l List) Write(f *os.File) error {
	if runtime.GOOS != "linux" {
		return errors.ErrUnsupported
	}

	raw, err := binary.Append(binary.LittleEndian.AppendUint32(nil, version), binary.LittleEndian, l)
	if err != nil {
		return err
	}
	return unix.Fsetxattr(int(f.Fd()), attribute, raw, 0)
}

// Rights returns what an entry allows under the mask, and whether there is one. id counts only for User and Group.
func (l List) Rights(tag Tag, id uint32) (rights uint16, found bool) {
	i := slices.IndexFunc(l, func(e Entry) bool { return e.isFor(tag, id) })
	if i < 0 {
		return 0, false
	}
	return l.masked(l[i]).Rights, true
}

// With adds or replaces the entry of a user or a group. That opens the mask, so the other entries lose what it has denied them.
func (l List) With(added Entry) List {
	with := List{added}
	mask := added.Rights
	for _, e := range l {
		if e.Tag == Mask || e.isFor(added.Tag, added.ID) {
			continue
		}

		e = l.masked(e)
		with = append(with, e)
		if e.isMasked() {
			mask |= e.Rights
		}
	}

	with = append(with, Entry{Tag: Mask, Rights: mask})
	slices.SortFunc(with, func(a, b Entry) int { return cmp.Or(cmp.Compare(a.Tag, b.Tag), cmp.Compare(a.ID, b.ID)) })
	return with
}

func (l List) masked(e Entry) Entry {
	if i := slices.IndexFunc(l, func(e Entry) bool { return e.Tag == Mask }); i >= 0 && e.isMasked() {
		e.Rights &= l[i].Rights
	}
	return e
}

func (e Entry) isMasked() bool { return e.Tag == User || e.Tag == OwnGroup || e.Tag == Group }

func (e Entry) isFor(tag Tag, id uint32) bool {
	return e.Tag == tag && (e.ID == id || tag != User && tag != Group)
}

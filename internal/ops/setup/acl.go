package setup

import (
	"io/fs"
	"os"

	"lockstep/internal/sys/acl"
)

// admitGroup lets a further group create files in a directory. Those get the directory's own group, so that the broker can
// still write them in a copy that has lost its ACLs.
func admitGroup(dir string, gid int) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return err
	}
	list, err := acl.Read(dir, info.Mode())
	if err != nil {
		return err
	}

	if err := f.Chmod(info.Mode() | fs.ModeSetgid); err != nil {
		return err
	}
	return list.With(acl.Entry{Tag: acl.Group, Rights: 0o7, ID: uint32(gid)}).Write(f)
}

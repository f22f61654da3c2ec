package raftnode

import (
	"fmt"
	"path/filepath"

	"golang.org/x/sys/unix"

	"lockstep/fsm"
)

// placeOf identifies a data_dir by the inode of a file in it that is never replaced. A copy has
// another inode. It returns "" if the file cannot be read.
func placeOf(dataDir string) string {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, filepath.Join(groupDir(dataDir, fsm.CatalogGroup), stableFile), 0, unix.STATX_INO|unix.STATX_BTIME, &st); err != nil {
		return ""
	}
	// A restored file may get the inode number of the deleted one, but not its birth time.
	return fmt.Sprintf("%d-%d.%09d", st.Ino, st.Btime.Sec, st.Btime.Nsec)
}

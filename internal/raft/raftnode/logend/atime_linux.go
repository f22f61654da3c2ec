package logend

import (
	"os"

	"golang.org/x/sys/unix"
)

// stopAccessTimes saves an update of the inode for each entry, because each read of the note follows a write.
func stopAccessTimes(file *os.File) {
	_, _ = unix.FcntlInt(file.Fd(), unix.F_SETFL, unix.O_NOATIME) // only the file's owner may, and reads work without it
}

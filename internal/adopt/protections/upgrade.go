package protections

import (
	"slices"

	"golang.org/x/sys/unix"
)

// ChangedSince reports whether one of the existing files has changed since a program was installed. Releases up to 1.5.0 wrote no
// Record, so this tells a broker that an upgrade has found from one that was edited afterwards. It compares the inodes' times, because
// packages and copying tools preserve the time of modification.
func ChangedSince(program string, paths ...string) bool {
	changedAt := func(path string) int64 {
		var stat unix.Stat_t
		if unix.Stat(path, &stat) != nil {
			return 0
		}
		return stat.Ctim.Nano()
	}

	installed := changedAt(program)
	return slices.ContainsFunc(paths, func(path string) bool { return changedAt(path) > installed })
}

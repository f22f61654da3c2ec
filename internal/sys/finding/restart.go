package finding

// Kinds of findings about what a node needs for its next start.
const (
	DataDirMoved     Kind = "data-dir-moved"
	DataDirDeleted   Kind = "data-dir-deleted"
	DataDirRewritten Kind = "data-dir-rewritten"
	CannotRestart    Kind = "cannot-restart"
)

const lostFiles = "docs/operating/deleted-data-dir.md"

var ofRestarts = []Description{
	{DataDirMoved, Problem, "Files in a running node's `data_dir` were moved, or are hidden by a mount. The node does not vote.",
		"move the files back, or undo the mount; the node then continues by itself",
		lostFiles + "#the-files-were-moved"},
	{DataDirDeleted, Problem, "Files in a running node's `data_dir` were deleted. Only the node's process still has them open, and the node does not vote.",
		"do not stop that node, which writes the files again by itself; if it cannot, move away any files that have taken their place, and check that disk's space and permissions; if that does not help and the other nodes are healthy, replace the node",
		lostFiles + "#the-files-were-deleted"},
	{DataDirRewritten, Problem, "A node has written its deleted files again. It will vote again after a restart.",
		"stop whatever deleted the files, then restart that node",
		lostFiles + "#the-files-were-deleted"},
	{CannotRestart, Problem, "A certificate, key or password file that a node reads at its start is missing or invalid.",
		"restore or replace that file, and do not restart any node until then; if that node's settings now name another file, run lockstep config on its machine, and restart it",
		troubleshooting + "#a-node-could-not-restart"},
}

// ForbidsRestart reports whether a restarted node or broker might not come back while the finding lasts.
func (f Finding) ForbidsRestart() bool {
	switch f.Kind {
	case CannotRestart, LookupsFail, FilesDenied, DataDirMoved, DataDirDeleted:
		return f.Level.BlocksMaintenance()
	default:
		return false
	}
}

// IsAboutMissingFiles reports whether a kind is about a running node whose files were moved or deleted. Such a node still has the
// files open, and can recover all of them.
func (k Kind) IsAboutMissingFiles() bool {
	return k == DataDirMoved || k == DataDirDeleted || k == DataDirRewritten
}

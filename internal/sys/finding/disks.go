package finding

// Kinds of findings about disks and Raft logs.
const (
	DiskFull         Kind = "disk-full"
	ProducersRefused Kind = "producers-refused"
	CopiesWait       Kind = "copies-wait"
	DisksFilling     Kind = "disks-filling"
	ProducersSlowed  Kind = "producers-slowed"
	LogGrowing       Kind = "log-growing"
	SpoolFilling     Kind = "spool-filling"
	SpoolFails       Kind = "spool-fails"
	FlushFails       Kind = "flush-fails"
	FilesDenied      Kind = "files-denied"
	FilesUnchecked   Kind = "files-unchecked"
	DiskSlow         Kind = "disk-slow"
	DiskStalls       Kind = "disk-stalls"
	LogTooOld        Kind = "log-too-old"
)

var ofDisks = []Description{
	{DiskFull, Warning, "A disk has reached `disk.reserve`.",
		"add space, and remove no file of Kafka or Lockstep by hand",
		"docs/operating/full-disk.md"},
	{ProducersRefused, Clients, "Too many disks are full to take records.",
		"add space",
		"docs/operating/full-disk.md"},
	{CopiesWait, Problem, "A copy waits for space.",
		"add space",
		"docs/operating/full-disk.md"},
	{DisksFilling, Warning, "Disks have reached `disk.reserve`, or will within a day.",
		"add space",
		"docs/operating/full-disk.md"},
	{ProducersSlowed, Problem, "Producers wait, because a Raft log or a spool is full.",
		"start what is down, or find out why that broker is slow",
		troubleshooting + "#other-messages"},
	{LogGrowing, Problem, "A Raft log keeps what a broker lacks.",
		"check that broker and the others, before the disk of data_dir is full",
		troubleshooting + "#other-messages"},
	{SpoolFilling, Warning, "New records fill the spool while a copy goes on.",
		"raise recovery.spool_bytes, or wait for the copy",
		"docs/operating/sizing.md#disk-during-a-repair"},
	{SpoolFails, Problem, "A node cannot write its spool.",
		"check the disk of data_dir",
		troubleshooting + "#a-disk-or-a-data-directory-fails"},
	{FlushFails, Problem, "A node cannot flush its broker's log directories.",
		"read that node's log, and check broker.log_dirs with lockstep doctor there",
		troubleshooting + "#a-disk-or-a-data-directory-fails"},
	{FilesDenied, Problem, "A broker may not write files that its node has loaded.",
		"do not restart that broker before it may write them; lockstep doctor there names the command",
		"docs/operating/loaded-files.md"},
	{FilesUnchecked, Warning, "A node cannot see whether its broker may write those files.",
		"run lockstep doctor there as root, and let the node read the broker's log directories",
		"docs/operating/loaded-files.md"},
	{DiskSlow, Warning, "Writes to a node's `data_dir` usually take 100 ms or more. It leads only if no other node is much faster.",
		"find out what else uses that disk, or move data_dir to a faster one",
		"docs/operating/move-data-dir.md"},
	{DiskStalls, Warning, "A write to a node's `data_dir` has taken a second or more within the last minute.",
		"check that disk, the kernel's log there, and what else uses the disk, such as a snapshot or a backup",
		troubleshooting + "#a-disk-is-slow-or-a-node-keeps-failing"},
	{LogTooOld, Warning, "A Raft log has records that are older than `raft.log_max_age`.",
		"start every broker, and let it catch up",
		"docs/operating/deleted-records.md#when-a-raft-log-keeps-records-for-longer"},
}

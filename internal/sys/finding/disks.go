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
	{DiskFull, Warning, "The free space on a disk has fallen to `disk.reserve`.",
		"add space, and do not remove files of Kafka or Lockstep by hand",
		"docs/operating/full-disk.md"},
	{ProducersRefused, Clients, "Producers are refused, because too many disks are full.",
		"add space",
		"docs/operating/full-disk.md"},
	{CopiesWait, Problem, "A replica copy is waiting for free disk space.",
		"add space",
		"docs/operating/full-disk.md"},
	{DisksFilling, Warning, "The free space on some disks has fallen to `disk.reserve`, or will within a day.",
		"add space",
		"docs/operating/full-disk.md"},
	{ProducersSlowed, Problem, "Producers wait, because a Raft log or a spool is full.",
		"start the nodes and brokers that are down, or find out why that broker is slow",
		troubleshooting + "#other-messages"},
	{LogGrowing, Problem, "A Raft log is growing, because it keeps the records that a broker has not stored yet.",
		"check that broker and the others, before the disk of data_dir is full",
		troubleshooting + "#other-messages"},
	{SpoolFilling, Warning, "The spool, which holds a partition's new records while its older ones are copied, is filling up.",
		"raise recovery.spool_bytes, or wait for the copy",
		"docs/operating/sizing.md#disk-during-a-repair"},
	{SpoolFails, Problem, "A node cannot write its spool, which holds a partition's new records while its older ones are copied.",
		"check the disk of data_dir",
		troubleshooting + "#a-disk-or-a-data-directory-fails"},
	{FlushFails, Problem, "A node cannot flush its broker's log directories.",
		"read that node's log, and check broker.log_dirs with lockstep doctor on its machine",
		troubleshooting + "#a-disk-or-a-data-directory-fails"},
	{FilesDenied, Problem, "A broker has no permission to write segment files that its node has put into its log directory.",
		"do not restart that broker until it has permission to write the files; lockstep doctor on its machine prints the command that grants it",
		"docs/operating/segment-files.md#keep-loaded-files-writable-for-the-broker"},
	{FilesUnchecked, Warning, "A node cannot check whether its broker has permission to write the segment files that the node has put into its log directory.",
		"run lockstep doctor as root on that machine, and let the node read the broker's log directories",
		"docs/operating/segment-files.md#keep-loaded-files-writable-for-the-broker"},
	{DiskSlow, Warning, "Writes to a node's `data_dir` usually take 100 ms or more. The node leads only if no other node is much faster.",
		"find out what else uses that disk, or move data_dir to a faster one",
		"docs/operating/move-data-dir.md"},
	{DiskStalls, Warning, "A write to a node's `data_dir` has taken a second or more within the last minute.",
		"check that disk, the machine's kernel log, and what else uses the disk, such as a snapshot or a backup",
		troubleshooting + "#a-disk-is-slow-or-a-node-keeps-failing"},
	{LogTooOld, Warning, "A Raft log has records that are older than `raft.log_max_age`.",
		"start every broker, and let it catch up",
		"docs/operating/retention.md#when-a-raft-log-keeps-records-for-longer"},
}

package finding

// Kinds of findings about the backup.
const (
	BackupFailing    Kind = "backup-failing"
	BackupDamaged    Kind = "backup-damaged"
	BackupUnverified Kind = "backup-unverified"
	BackupStore      Kind = "backup-store"
	BackupNode       Kind = "backup-node"
	Restoring        Kind = "restoring"
)

var ofBackup = []Description{
	{BackupFailing, Warning, "The backup gets no new restore point.",
		"check the store and backup.to with lockstep doctor on the node that uploads",
		"docs/operating/backup.md#when-something-fails"},
	{BackupDamaged, Warning, "The backup is damaged, or lacks records.",
		"run lockstep backup verify, which says which restore points are intact",
		"docs/operating/backup.md#when-something-fails"},
	{BackupUnverified, Warning, "The backup is not read back.",
		"run lockstep backup verify; the store must deliver backup.bytes_per_second more than producers write",
		"docs/operating/backup.md#how-it-checks-itself"},
	{BackupStore, Warning, "The store's settings, size or content need attention.",
		"keep the store's objects, and check its permissions and rules",
		"docs/operating/backup-store.md"},
	{BackupNode, Warning, "A node could not take over the backup, or has another key.",
		"compare that node's backup settings with the others', and run lockstep doctor there",
		"docs/operating/backup.md#when-something-fails"},
	{Restoring, Warning, "A restore is under way, or was not finished.",
		"wait with lockstep status --wait 24h",
		"docs/operating/restore.md#if-a-restore-is-interrupted"},
}

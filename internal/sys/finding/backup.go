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
	{BackupFailing, Warning, "The backup is not producing new restore points.",
		"check the store and backup.to with lockstep doctor on the node that uploads",
		"docs/operating/backup.md#when-something-fails"},
	{BackupDamaged, Warning, "The backup is damaged, or is missing records.",
		"run lockstep backup verify, which says which restore points are intact",
		"docs/operating/backup.md#when-something-fails"},
	{BackupUnverified, Warning, "The backup cannot be read back for verification, or has not been for two days.",
		"run lockstep backup verify; reads from the store must be faster than the producers' writes by backup.bytes_per_second",
		"docs/operating/backup.md#how-it-checks-itself"},
	{BackupStore, Warning, "The settings, size or contents of the backup's destination need attention.",
		"keep the store's objects, and check its permissions and rules",
		"docs/operating/backup.md#configure-the-bucket"},
	{BackupNode, Warning, "A node could not take over the upload of the backup, or has a different encryption key.",
		"compare that node's backup settings with those of the other nodes, and run lockstep doctor on its machine",
		"docs/operating/backup.md#when-something-fails"},
	{Restoring, Warning, "A restore is under way, or was not finished.",
		"wait with lockstep status --wait 24h",
		"docs/operating/restore.md#if-a-restore-is-interrupted"},
}

// Package loaded ensures that a broker can still write loaded folders: the partition folders that its node has created from segment files.
//
// Such a folder belongs to the node's user, because only root can change a file's owner, so the broker writes it through a POSIX ACL.
// A chmod restricts that ACL, and a plain copy drops it. Kafka then exits when it rolls its next segment, and does not start again. A
// Guard restores the ACL, and reports the folders for which it cannot. HandOver changes the owner, which makes the ACL unnecessary.
//
// A folder counts as loaded if its partition.metadata has a different owner than the folder. Only the broker writes that file, so
// it also identifies the broker's user. A folder without the file is unfinished, and the node completes or removes it.
//
// A broker that does not start cannot report its log directories, so the node keeps them in log-dirs.json in data_dir. The Guard
// polls, and so also notices a directory that was replaced. To use at most 1% of a core, it pauses for a second between polls,
// and for up to 30 s if there are many thousands of files.
//
// lockstep doctor makes the same check, even while the broker and the node are down. It takes the log directories from
// broker.log_dirs, or else from the broker, or else from log-dirs.json.
//
// A node in a container does not simply run as the broker's user, because an existing data_dir and the folders loaded earlier
// belong to the node's user.
//
// The Guard restores only the broker's access, and adds no rights for other users. It cannot restore the ACL on a read-only mount, on
// files of another owner, or on a file system without ACLs. After chmod -R go-rwx it cannot even read the folders: status then warns,
// and lockstep doctor must run as root. A replica copy that is running during a chown may restart with Produce requests.
//
// chmod -R go-w also keeps the node from creating files in the log directory. Status then warns that the node copies by Produce.
package loaded

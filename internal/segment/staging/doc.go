// Package staging gives the local broker a new replica as segment files. When Kafka creates a topic, it loads the segments that are
// already in the partitions' folders. Offset gaps cost nothing in such files, while Produce requests would need fillers (batches of
// placeholder records) for the missing offsets. Files are staged while they are written, and sealed once they are ready to load.
//
// The invariants are that no crash at any step keeps the broker from starting, and that no topic with other records is deleted.
//
// # What harms a broker
//
//   - Kafka does not start if a log directory has a folder that is not named like a partition. Segments are therefore staged as
//     plain files, which Kafka ignores.
//   - A folder that Kafka may not write takes the whole log directory offline. Each folder is therefore built as a work folder, under
//     a name that Kafka skips, and renamed when it is complete. Kafka skips every folder of the topic __cluster_metadata, so the name
//     is __cluster_metadata-N.lockstep-staged-ID-stray, with N above 0. A folder also gets such a name before it is emptied.
//   - At its start, Kafka renames the folder of an unknown partition with the suffix -stray, and Kafka 3.7.0 then does not start
//     at all. Files are therefore written only for tested releases, and kept until the load is confirmed.
//   - A folder that disappears while Kafka opens it takes the log directory offline. The node therefore first has the broker
//     create a scratch topic, which shows that it has started and executed all earlier requests.
//
// # Steps
//
//  1. Stage. The caller has created the topic empty. Its folders show the broker's user and each partition's log directory, and
//     their topic id proves that the paths are this broker's. A manifest is written to segments/ in data_dir, and then a tag
//     file, lockstep-staged-ID, to each directory. If the tags are missing later, as in a wiped directory, the copy starts again.
//  2. Append. Each segment is a plain file next to the tag. Each batch's checksum and its place in a transaction are checked,
//     because Kafka checks nothing at a load. After a crash, the log continues after its last valid batch.
//  3. Seal. The directories are checked again, the files are synced, and the manifest gets each log's start and end offsets. The
//     caller then deletes the empty topic. After a crash, the next creation loads the files, or Stage unseals them.
//  4. Place. Each work folder gets hard links to the segments, their indexes, the producer snapshots and a tag. It is synced and
//     renamed, so it is either complete or absent. With several log directories, AlterReplicaLogDirs tells the broker which one
//     to use. Kafka rejects that request for a folder name above 215 characters, so such a topic is copied by Produce.
//  5. Create. The topic is created, and its log start and end offsets are compared with the manifest. The load is confirmed once
//     the broker has written each folder's topic id. If the broker restarts just before this step, it creates empty logs, and the
//     node deletes the topic and loads it again, up to three times in all. The broker keeps the stray folders' files open, so
//     their space is freed only after its next restart.
//  6. Discard. Unused folders, stray folders, staged files, tags and the manifest are removed, in this order.
//
// Every topic is created through Area.CreateTopic, which first removes other folders of that name. Files without a manifest, as
// after the loss of data_dir, are removed even if recovery.write_segments is off. A stray folder that cannot be removed is only
// logged. A partition's folder that cannot be removed blocks its topic until the node may write again or the broker restarts.
//
// # Writing and resuming
//
// A staged file's name has its base offset and the end offset of the previous segment. Batches that were lost in a power failure are
// therefore never mistaken for a gap, and the log is truncated there. A segment with at least 1 MiB of new batches is synced when it
// is rolled or closed, and gets a checkpoint with its indexes and producers. A restart reads only what follows the checkpoints.
//
// A large flush would delay the Raft logs. After its first MiB, a file is therefore written with direct I/O, in blocks of 1 MiB.
// Beyond 32 files, or if the file system refuses direct I/O, write-back is started for every 2 MiB.
//
// A segment is rolled before it exceeds 2^31 offsets, segment.bytes or segment.index.bytes. Each segment costs the broker a file
// descriptor and two memory mappings, so after the first 32, segment.ms rolls only segments of 1 MiB or more. If cleanup.policy
// is only compact, segment.ms rolls only segments of 16 MiB or more.
//
// # Permissions
//
// The node must be able to create files and hard links in the log directories, and to read the broker's folders. Files get the
// mode of the broker's folders, whatever the umask, and are never writable for all. A node that runs as root gives them to the
// broker's user. A node that runs as any other user than the broker's adds a POSIX ACL for that user, on Linux. A group would not
// be enough, because no file proves that the broker is a member of it. If the files have the group of the broker's folders, that
// group may write too.
//
// The node uses Produce if the ACL cannot be set, if the broker's user has no id in the node's user namespace, or if a sticky bit
// would keep the broker from renaming its folders.
//
// # The self-test
//
// Whenever the broker comes up, the node checks its release and writes a tag. Once for each broker and start of the node, it also
// loads lockstep-scratch-segments, a log with an empty first segment and an open transaction. A copy may begin meanwhile, but
// Seal waits for the result. After a failure, new copies use Produce: for 5 s if the self-test failed, for a minute if a check
// for one topic failed, and for ten minutes if a write or a load failed. A restart of the broker ends the wait.
//
// # Kafka releases
//
// The node recognises a release by its API versions (release.go), so it cannot tell patch releases apart. A broker with ZooKeeper
// is not supported. It loads the files, but keeps the folder of an unknown partition open when it starts, so the node could not
// take the folder back.
//
// A stray or deleted folder may share its .log files with a live partition. Kafka cuts a file to its known size when it closes a
// log, but LogManager closes neither kind of folder. Check that this still holds in each new release. Then add the release to
// release.go and to TestReleases, and run that test as root:
//
//	go test -tags e2e -count=1 -v -run '^TestReleases$/^4.4' ./e2e/segmentfiles
package staging

// Package failpoint names places in the code at which a test may kill the process: between a client's request and its
// response, and around every durable step.
//
// The code calls Hit with the name of a place. In a normal build Hit is empty and inlined. With the tag failpoints it reads the
// file that LOCKSTEP_TEST_FAILPOINT_FILE names, so that a test can choose a place in a running process.
package failpoint

// Point is the name of a place.
type Point string

// The places that a record passes, in order. The applier is the component that writes committed batches to the broker.
const (
	ProduceReceived Point = "produce-received" // a Produce request was decoded
	ProduceChecked  Point = "produce-checked"  // its batches are valid, none was proposed
	MergeAfter      Point = "merge-after"      // batches were merged into one command
	ProposeBefore   Point = "propose-before"   // an entry is encoded, Raft does not have it
	ProposeAfter    Point = "propose-after"    // Raft has the entry
	StoreBefore     Point = "store-before"     // before entries are written and fsynced
	StoreAfter      Point = "store-after"      // they are on disk, Raft does not know it
	ApplyBefore     Point = "apply-before"     // the entry is committed, the state machine has not applied it
	MergedApplied   Point = "merged-applied"   // the state machine has checked the parts of a merged batch
	ApplyAfter      Point = "apply-after"      // the state machine has applied it
	ResultAfter     Point = "verdict-after"    // the proposer has the result and waits for its broker
	DispatchBefore  Point = "deal-before"      // the applier is about to read an entry
	DispatchAfter   Point = "deal-after"       // the partitions' lanes have its batches
	AppendBefore    Point = "append-before"    // before batches are sent to the broker
	AppendAfter     Point = "append-after"     // they were sent
	AppendResponded Point = "append-answered"  // the broker's response arrived and was not processed
	AppendProcessed Point = "append-noted"     // it was processed, and waiting requests were told
	ResponseBefore  Point = "answer-before"    // before the client's response is queued
	ResponseAfter   Point = "answer-after"     // it is queued
	ResponseWritten Point = "answer-written"   // it was written to the client's connection
)

// The places that the coordinator passes when a transaction completes.
const (
	TransactionDecided    Point = "transaction-decided"     // the outcome is committed, no Raft group has it
	TransactionGroupEnded Point = "transaction-group-ended" // one Raft group's leader has the markers on its broker
	TransactionMarked     Point = "transaction-marked"      // all have, and the catalog does not know it
)

// The places outside the path of a record.
const (
	VoteBefore          Point = "vote-before" // before a term or vote is written
	VoteAfter           Point = "vote-after"
	ConnectBefore       Point = "attach-before" // before the broker's log end is read
	ConnectAfter        Point = "attach-after"  // it was read, nothing was sent
	TopicCreateBefore   Point = "topic-create-before"
	TopicCreateAfter    Point = "topic-create-after" // the broker has the topic, the node has not saved its id
	TopicBindAfter      Point = "topic-bind-after"
	TopicDeleteBefore   Point = "topic-delete-before"
	TopicDeleteAfter    Point = "topic-delete-after" // the broker has deleted the topic, the node has not forgotten its id
	FlushBefore         Point = "flush-before"       // before the broker's log directories are flushed
	FlushAfter          Point = "flush-after"        // they are flushed, the durable index has not moved
	CheckpointBefore    Point = "trust-before"       // before the checkpoint moves
	CheckpointAfter     Point = "trust-after"
	SnapshotBefore      Point = "snapshot-before" // a snapshot was created and is empty
	SnapshotAfter       Point = "snapshot-after"  // it is durable
	LogTrimBefore       Point = "log-cut-before"  // before the Raft log is trimmed behind a snapshot
	LogTrimAfter        Point = "log-cut-after"
	InstallBefore       Point = "install-before" // a leader's snapshot has arrived, the older log is still there
	InstallMarked       Point = "install-marked" // the node has saved that the log may be gone
	InstallAfter        Point = "install-after"  // the log is gone
	CopyBefore          Point = "copy-before"    // a copy from a peer's broker is about to begin or continue
	CopyPushed          Point = "copy-pushed"    // a batch of it was queued for the broker
	CopyAfter           Point = "copy-after"     // all of it was queued
	CopyServed          Point = "copy-served"    // a peer is about to get a part of a copy
	RebuildLockTaken    Point = "lease-taken"    // the rebuild lock is taken, the other copies were not checked yet
	RebuildLockReleased Point = "lease-back"     // before the rebuild lock is released
	RebuildBefore       Point = "rebuild-before" // this node may delete its wrong copy, and has not begun
	RebuildMarked       Point = "rebuild-marked" // the node has saved that the copy may be gone
	RebuildDeleted      Point = "rebuild-deleted"
	RebuildCreated      Point = "rebuild-made"  // the empty topic exists, and the node has saved its id
	RebuildAfter        Point = "rebuild-after" // the quarantine has ended, nothing is copied yet
)

// The places of a transaction marker on its way to the broker. The first two are passed only if it may have been sent before.
const (
	AttemptBefore   Point = "attempt-before"  // before the marker's next attempt is stored
	AttemptAfter    Point = "attempt-after"   // it is stored, and not sent
	MarkerSent      Point = "marker-sent"     // the session has the marker
	MarkerResponded Point = "marker-answered" // the broker's response arrived and was not processed
)

// The places of a replica that is written as segment files, in order.
const (
	SegmentsNoted        Point = "segments-noted"         // the note is durable, no file exists
	SegmentsAppended     Point = "segments-appended"      // a batch was staged
	SegmentsSynced       Point = "segments-synced"        // the staged files are durable
	SegmentsSealed       Point = "segments-sealed"        // the note says that the next CreateTopic loads them
	SegmentsDeleted      Point = "segments-deleted"       // the broker has deleted the empty topic
	SegmentsLoadBefore   Point = "segments-load-before"   // a load is about to begin or continue
	SegmentsFolderMade   Point = "segments-folder-made"   // a work folder exists, which the broker may not write yet
	SegmentsAssembled    Point = "segments-assembled"     // all work folders are whole and durable
	SegmentsFolderPlaced Point = "segments-folder-placed" // one of them has its partition's name
	SegmentsPlaced       Point = "segments-placed"        // all have, and the topic does not exist
	SegmentsCreated      Point = "segments-created"       // the broker has the topic, and its logs were not compared
	SegmentsLoaded       Point = "segments-loaded"        // the note has the topic's id
	SegmentsDiscarding   Point = "segments-discarding"    // the staged files are gone, the note is not
)

// When says which event makes a process pass a place.
type When string

const (
	WhenProducing  When = "producing"  // any load
	WhenElecting   When = "electing"   // a leader is lost
	WhenConnecting When = "attaching"  // the broker's connection is lost and opened again
	WhenCreating   When = "creating"   // a topic is created
	WhenDeleting   When = "deleting"   // a topic is deleted
	WhenInstalling When = "installing" // a node returns after the log it needs was trimmed
	WhenCopying    When = "copying"    // a broker returns without records that the log no longer holds
	WhenServing    When = "serving"    // another node needs such a copy
	WhenRebuilding When = "rebuilding" // a broker holds records that were never committed
	WhenLoading    When = "loading"    // a broker gets a new replica, with recovery.write_segments

	WhenCompleting    When = "ending"          // a transaction commits or aborts
	WhenMarkerInDoubt When = "marker-in-doubt" // the broker's connection is lost with a marker
)

// Place is a point and the nodes that pass it.
type Place struct {
	Point    Point `json:"point"`
	When     When  `json:"when"`
	Leader   bool  `json:"leader"`
	Follower bool  `json:"follower"`
}

// List returns every place. A test checks that each can be reached.
func List() []Place {
	on := func(w When, leader, follower bool, points ...Point) []Place {
		var out []Place
		for _, p := range points {
			out = append(out, Place{Point: p, When: w, Leader: leader, Follower: follower})
		}
		return out
	}
	var out []Place
	out = append(out, on(WhenProducing, true, false, ProduceReceived, ProduceChecked, MergeAfter, ProposeBefore, ProposeAfter)...)
	out = append(out, on(WhenProducing, true, true, StoreBefore, StoreAfter, ApplyBefore, MergedApplied, ApplyAfter)...)
	out = append(out, on(WhenProducing, true, false, ResultAfter)...)
	out = append(out, on(WhenProducing, true, true, DispatchBefore, DispatchAfter, AppendBefore, AppendAfter, AppendResponded, AppendProcessed)...)
	out = append(out, on(WhenProducing, true, false, ResponseBefore, ResponseAfter, ResponseWritten)...)
	out = append(out, on(WhenElecting, false, true, VoteBefore, VoteAfter)...)
	out = append(out, on(WhenConnecting, true, true, ConnectBefore, ConnectAfter)...)
	out = append(out, on(WhenCreating, true, true, TopicCreateBefore, TopicCreateAfter, TopicBindAfter)...)
	out = append(out, on(WhenDeleting, true, true, TopicDeleteBefore, TopicDeleteAfter)...)
	out = append(out, on(WhenProducing, true, true, FlushBefore, FlushAfter, CheckpointBefore, CheckpointAfter,
		SnapshotBefore, SnapshotAfter, LogTrimBefore, LogTrimAfter)...)
	out = append(out, on(WhenInstalling, false, true, InstallBefore, InstallMarked, InstallAfter)...)
	out = append(out, on(WhenCopying, false, true, CopyBefore, CopyPushed, CopyAfter)...)
	out = append(out, on(WhenLoading, false, true, SegmentsNoted, SegmentsAppended, SegmentsSynced, SegmentsSealed, SegmentsDeleted,
		SegmentsLoadBefore, SegmentsFolderMade, SegmentsAssembled, SegmentsFolderPlaced, SegmentsPlaced,
		SegmentsCreated, SegmentsLoaded, SegmentsDiscarding)...)
	out = append(out, on(WhenServing, false, true, CopyServed)...)
	out = append(out, on(WhenRebuilding, false, true, RebuildLockTaken, RebuildLockReleased, RebuildBefore, RebuildMarked, RebuildDeleted, RebuildCreated, RebuildAfter)...)
	out = append(out, on(WhenCompleting, true, false, TransactionDecided, TransactionGroupEnded, TransactionMarked)...)
	out = append(out, on(WhenCompleting, true, true, MarkerSent, MarkerResponded)...)
	out = append(out, on(WhenMarkerInDoubt, true, true, AttemptBefore, AttemptAfter)...)
	return out
}

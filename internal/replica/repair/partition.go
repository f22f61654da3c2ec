package repair

import "lockstep/fsm"

// Partition is one partition's log on the local broker. Any goroutine may call its methods.
type Partition interface {
	TP() fsm.TP
	Topic() string // name on the broker
	// Compacted reports whether the log may have gaps where records were removed.
	Compacted() bool
	// Gaps says where such gaps are allowed.
	Gaps() Gaps
	// Unhashed returns the end of the part that was adopted with transactions, 0 if there is none. No hash covers it: brokers
	// batch its records differently, and may have fillers there.
	Unhashed() int64
	// AsCommitted converts batches of the local broker's log to the form in which they are
	// compared.
	AsCommitted(raw []byte) []byte
}

// CopyTarget is a partition whose local replica is behind and must be copied.
type CopyTarget interface {
	KeySource
	// NoteGap notes that the copy passes a gap of a compacted log, so that ProveKeys must follow.
	NoteGap() error
	// AllowGaps notes that the partition is copied from a log that may have gaps: anywhere, or only
	// where offsets were lost.
	AllowGaps(anywhere bool) error
	// UsesLogAppendTime reports whether the topic has LogAppendTime.
	UsesLogAppendTime() bool
	// ShowCopyError records why the copy is stalled, empty if it is not.
	ShowCopyError(reason string)
}

// Replica is a partition that the applier writes.
type Replica interface {
	CopyTarget
	ScrubTarget
	Standing() Standing
	// MayRewriteLost reports whether this node's Raft log or spool still has records whose loss was accepted.
	MayRewriteLost() (bool, error)
	// ShowRebuilding shows that the topic of a quarantined replica is being deleted and created again.
	ShowRebuilding()
	// EndQuarantine makes the applier compare the broker's log again. It does nothing unless the replica is quarantined.
	EndQuarantine()
}

// Standing is what the applier knows about a replica at one moment.
type Standing struct {
	Serves      bool // the replica is a correct prefix of the committed log
	Copying     bool
	Refused     bool // the broker refuses a committed batch
	Quarantined bool // also while it is rebuilt
	Rebuilding  bool
	Closed      bool // the topic was deleted, or the node stops

	Fault        string // the reason for a quarantine that has begun or was requested; empty if there is none
	Acknowledged int64  // above every offset that this process has acknowledged or shown to a consumer
	LogStart     int64  // as committed
}

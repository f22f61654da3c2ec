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

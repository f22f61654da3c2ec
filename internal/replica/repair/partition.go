// Package repair finds and fills faults of the local broker's logs. Copier copies missing batches
// from other nodes' brokers and answers their requests. Scrubber compares the logs with the
// committed ones in the background. The applier serves the partitions and quarantines wrong ones.
package repair

import "lockstep/fsm"

// Partition is one partition's log on the local broker. Any goroutine may call its methods.
type Partition interface {
	TP() fsm.TP
	Topic() string // name on the broker
	// Compacted reports whether the log may have holes where records were removed.
	Compacted() bool
	// Holes says which holes those may be.
	Holes() Holes
	// Unhashed returns the end of the part that was adopted with transactions, 0 if there is none.
	// Brokers differ in its batches, and may have fillers there.
	Unhashed() int64
	// AsCommitted converts batches of the local broker's log to the form in which they are
	// compared.
	AsCommitted(raw []byte) []byte
}

// CopyTarget is a partition whose broker lacks batches.
type CopyTarget interface {
	KeySource
	// NoteHole notes that the copy passes a hole of a compacted log, so that ProveKeys must follow.
	NoteHole() error
	// AllowHoles notes that the partition is copied from a log that may have holes: anywhere, or only
	// where offsets were lost.
	AllowHoles(anywhere bool) error
	// LeaderStamps reports whether the topic has LogAppendTime.
	LeaderStamps() bool
	// ShowCopyError notes why copying waits, empty if it does not.
	ShowCopyError(reason string)
}

// CopySource is a partition that other nodes copy.
type CopySource interface {
	KeySource
	// SettingsAllowHoles reports whether the topic's own settings say that its log may have
	// holes, or are unknown.
	SettingsAllowHoles() bool
}

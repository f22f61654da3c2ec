package monitor

import (
	"cmp"
	"time"
)

// The stages of a rebuild, as the JSON of the status has them.
const (
	StageRequest   = "waits for an order"
	StageLock      = "waits for the lease"
	StageVerifying = "waits for the others' copies to be verified"
	StageFrozen    = "frozen"
	StageRemaking  = "topic is being made anew"
	StageCopying   = "copying"
)

// RebuildStatus is the progress of one topic's rebuild on a node.
type RebuildStatus struct {
	Topic   string    `json:"topic"`
	TopicID uint64    `json:"topic_id"`
	Stage   string    `json:"stage"`
	Reason  string    `json:"reason,omitempty"`
	Since   time.Time `json:"since"`
	// Progress has the percent and the time left of a verification or a search that is under way.
	Progress string `json:"progress,omitempty"`
}

// Detail returns what holds the rebuild up, or else its progress.
func (r RebuildStatus) Detail() string { return cmp.Or(r.Reason, r.Progress) }

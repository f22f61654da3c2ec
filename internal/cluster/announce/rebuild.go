package announce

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
	Topic   string    `json:"topic"`            // the topic's name
	TopicID uint64    `json:"topic_id"`         // Lockstep's topic number, not Kafka's UUID
	Stage   string    `json:"stage"`            // the current step of the rebuild
	Reason  string    `json:"reason,omitempty"` // what the step waits for
	Since   time.Time `json:"since"`            // when the step began
	// Progress is the percentage and the time left of a running verification or search.
	Progress string `json:"progress,omitempty"`
}

// Detail returns what holds the rebuild up, or else its progress.
func (r RebuildStatus) Detail() string { return cmp.Or(r.Reason, r.Progress) }

package monitor

import (
	"cmp"
	"time"
)

// The stages of a rebuild, as the JSON of the status has them.
const (
	StageOrder     = "waits for an order"
	StageLock      = "waits for the lease"
	StageVerifying = "waits for the others' copies to be verified"
	StageFrozen    = "frozen"
	StageRemaking  = "topic is being made anew"
	StageCopying   = "copying"
)

// stageWords are for people. The stages themselves are read by programs, and stay.
var stageWords = map[string]string{
	StageOrder:     "waiting for lockstep rebuild",
	StageLock:      "waiting for the rebuild lock",
	StageVerifying: "waiting for the other replicas to be verified",
	StageRemaking:  "recreating the topic",
}

// Words returns the stage as it is shown.
func (r RebuildStatus) Words() string { return cmp.Or(stageWords[r.Stage], r.Stage) }

// RebuildStatus is the progress of one topic's rebuild on a node.
type RebuildStatus struct {
	Topic   string    `json:"topic"`
	TopicID uint64    `json:"topic_id"`
	Stage   string    `json:"stage"`
	Reason  string    `json:"reason,omitempty"`
	Since   time.Time `json:"since"`
}

package announce

import (
	"slices"
	"time"
)

// Contacts returns for each node with how many others it exchanges announcements both ways.
func Contacts(known map[int32]*Announcement) map[int32]int {
	out := make(map[int32]int, len(known))
	for id, a := range known {
		for other, b := range known {
			if other != id && slices.Contains(a.Hears, other) && slices.Contains(b.Hears, id) {
				out[id]++
			}
		}
	}
	return out
}

// FailsToHear reports whether a's node receives no announcements from b's node, although both have been up for long enough.
func (a *Announcement) FailsToHear(b *Announcement) bool {
	together := min(a.Receipt.At.Sub(b.Receipt.HeardSince), b.Receipt.At.Sub(a.Receipt.HeardSince))
	return len(a.Hears) > 0 && !slices.Contains(a.Hears, b.Node) && together > 2*Lifetime && b.Receipt.At.Sub(a.Receipt.At) > -Overdue
}

// Replaced reports whether a node's announcements have stopped, and another node has taken over one of its leaderships.
//
// As in Kafka, the Metadata that names the new leader must not list the dead node. librdkafka
// does not ask again, and a request that it has queued for a listed node waits for a minute.
// If that request is FindCoordinator, the member loses its session.
func Replaced(a *Announcement, announced map[int32]*Announcement) bool {
	if time.Since(a.Receipt.At) < Interval*3/2 {
		return false // after a leadership transfer, the node's next announcement is in transit
	}
	for group := range a.Groups {
		if leader, _ := AnnouncedLeader(uint32(group), announced); a.Groups[group].Leading && leader != a.Node {
			return true
		}
	}
	return false
}

// PeerReach is a peer's result of dialing this node's advertised addresses.
type PeerReach struct {
	Error      string            `json:"error,omitempty"` // why the node could not be asked
	DialErrors map[string]string `json:"dialed,omitempty"`
	// ClockOffset is how far the other node's clock is ahead of this one's, give or take Uncertainty.
	ClockOffset time.Duration `json:"clock_ns"`
	Uncertainty time.Duration `json:"within_ns"`
}

// LossReport says how often a node has recently lost leadership through a failure; see fitness.Losses.
type LossReport struct {
	Count int `json:"count"` // how often the node has lost leadership
	// BackoffSeconds is the time until the node may be given leadership again.
	BackoffSeconds float64 `json:"backoff_seconds"`
}

// KeepsFailing reports whether the node is backing off after more than one loss.
func (r LossReport) KeepsFailing() bool { return r.Count > 1 && r.BackoffSeconds > 0 }

// Backoff returns BackoffSeconds for a message.
func (r LossReport) Backoff() time.Duration {
	return max(seconds(r.BackoffSeconds).Round(time.Second), time.Second)
}

// LossesOf returns the highest count and the longest backoff that any node announces for a node.
func LossesOf(id int32, announced map[int32]*Announcement) (worst LossReport) {
	for _, a := range announced {
		if a == nil {
			continue
		}
		r := a.Losses[id]
		worst = LossReport{max(worst.Count, r.Count), max(worst.BackoffSeconds, r.BackoffSeconds)}
	}
	return worst
}

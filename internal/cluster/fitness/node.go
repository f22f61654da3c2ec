package fitness

import (
	"fmt"
	"time"
)

// Node is the node-wide health in an announcement. A nil Node is a node whose announcements have expired.
type Node struct {
	Stopping bool
	Problem  string
	Witness  bool
	BrokerUp bool
	// MissingAuthorizer says that the cluster requires an authorizer, and its broker has none.
	MissingAuthorizer bool
	// MissingAddress says that its machine does not hold its floating address.
	MissingAddress bool
	// ClockOff is how far the node's clock is ahead of the cluster's time. It is 0 if the offset is within MaxClockOff.
	ClockOff time.Duration
	// Incomplete counts the partitions without a complete copy in IncompleteGroup, the first group that has any.
	Incomplete      int
	IncompleteGroup uint32
	RecentlyLate    bool // its broker lagged recently, in any group
}

// Level is what a node is fit for. Each level includes those before it.
type Level int

const (
	Unfit     Level = iota
	Votes           // it counts towards a Raft majority
	HasBroker       // its broker counts as a replica
	Serves          // clients may use it
	Leads           // it may be given leadership
	Healthy         // it has complete replicas, and can lead any group
)

// Judge returns a node's level, and why it does not reach a higher one. The reason is empty only for Healthy.
func Judge(n *Node) (Level, string) {
	switch {
	case n == nil:
		return Unfit, "is unreachable"
	case n.Stopping:
		return Unfit, "is stopping"
	case n.Problem != "":
		return Unfit, n.Problem
	case n.Witness:
		return Votes, "is a witness: it has no broker, and serves no client"
	case !n.BrokerUp:
		return Votes, "has no broker"
	case n.MissingAuthorizer:
		return HasBroker, "has a broker without the cluster's authorizer"
	case n.MissingAddress:
		return HasBroker, "does not hold its floating address"
	case n.ClockOff != 0:
		return Serves, "has a clock that is " + AheadOrBehind(n.ClockOff)
	case n.Incomplete > 0:
		return Leads, fmt.Sprintf("has no healthy replica of %d partitions of Raft group %d", n.Incomplete, n.IncompleteGroup)
	}
	return Healthy, ""
}

// Is says whether a node has at least that level.
func (n *Node) Is(least Level) bool {
	level, _ := Judge(n)
	return level >= least
}

// AheadOrBehind describes the offset of a clock for a message.
func AheadOrBehind(off time.Duration) string {
	const day = 24 * time.Hour
	amount := off.Abs().Round(time.Second).String()
	if off.Abs() >= 2*day {
		amount = fmt.Sprintf("%.0f days", off.Abs().Hours()/24)
	}
	if off < 0 {
		return amount + " behind"
	}
	return amount + " ahead"
}

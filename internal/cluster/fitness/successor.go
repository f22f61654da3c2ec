package fitness

import (
	"cmp"
	"slices"
	"time"
)

// TransferReason is why a leader looks for a successor. The more urgent the reason, the less is required of one.
type TransferReason int

const (
	// Yield: the leader is a witness. Any other node is better: it coordinates even without its broker.
	Yield TransferReason = iota
	// Leave: the leader stops, leaves the cluster or has lost its broker, or an operator asks.
	Leave
	// Move: the group is placed on other nodes.
	Move
	// MoreCompleteReplicas: the leader lacks complete copies of some partitions.
	MoreCompleteReplicas
	// RightClock: the leader's clock is off.
	RightClock
	// Faster: the leader's broker is slow. Producers wait for that broker, and for no other.
	Faster
	// BetterConnected: another node is in contact with more nodes.
	BetterConnected
	// Preferred: the group goes back to its preferred leader.
	Preferred
	// Drain: the leader is drained.
	Drain
)

const (
	// HealthyFor is how long a broker must have been up after a failure before it counts again.
	HealthyFor = time.Second
	// betterFor is how long a node must have had more contacts. Nodes notice a death or a start at
	// different times, within two announcements' lifetime.
	betterFor = 3 * time.Second
	// fasterBy is how many times less lag a node must have to take over from a slow one. So a group
	// stays where it is while all brokers are about as slow.
	fasterBy = 4
	// unbearableLag is the leader's lag from which a node takes over although it is backing off, or has been
	// late itself.
	unbearableLag = 10 * time.Second
)

// Candidate is a node that might lead a group.
type Candidate struct {
	ID int32
	*Node
	Replica Replica
	Leaving bool      // it is leaving the cluster
	Drained bool      // an operator wants it to lead nothing
	UpSince time.Time // since when its broker has been up; zero if it is down

	Contacts          int
	MoreContactsSince time.Time // since when it reaches more peers than the leader; zero if it does not
}

// Successor returns the best of the candidates that the reason admits, 0 if there is none. Of equals it returns
// the first.
func Successor(m TransferReason, l Leader, candidates []Candidate, now time.Time) int32 {
	candidates = slices.DeleteFunc(slices.Clone(candidates), func(c Candidate) bool { return !m.admits(c, l, now) })
	if len(candidates) == 0 {
		return 0
	}
	return slices.MaxFunc(candidates, func(a, b Candidate) int {
		return cmp.Or(prefer(a.BrokerUp, b.BrokerUp), prefer(!a.Leaving, !b.Leaving), prefer(!a.Drained, !b.Drained),
			m.compare(a, b), cmp.Compare(b.Replica.Incomplete, a.Replica.Incomplete), prefer(a.ClockOff == 0, b.ClockOff == 0),
			cmp.Compare(a.Replica.Broker, b.Replica.Broker))
	}).ID
}

// admits lets a node whose clock is off lead only where partitions would otherwise not be served. No two
// reasons hand a group back and forth: none but the urgent ones goes to a node with more incomplete copies. A
// drained node takes over only from a leader that Drain would not hand back to.
func (m TransferReason) admits(c Candidate, l Leader, now time.Time) bool {
	if c.Drained && m > RightClock {
		return false
	}
	r := c.Replica
	switch m {
	case Yield:
		// The announcement may be from before the election. The node that led then may be dead.
		return c.Is(Votes) && (r.Follows() || r.Role == "candidate")
	case Leave:
		return c.Is(HasBroker) && r.Follows()
	case Move:
		return c.Is(HasBroker) && r.CaughtUp(l.Applied)
	case MoreCompleteReplicas:
		return c.Is(HasBroker) && lasted(c.UpSince, HealthyFor, now) && r.CaughtUp(l.Applied) && r.Incomplete < l.Incomplete
	case RightClock, Drain:
		return c.Is(Leads) && r.CaughtUp(l.Applied) && r.Incomplete <= l.Incomplete
	case Faster:
		// In an overloaded cluster the brokers take turns in being late, and a hand-over gains nothing.
		worthIt := !r.BackingOff && c.Node != nil && !c.RecentlyLate || l.Lag >= unbearableLag
		return l.Slow && l.Lag >= Late && c.Is(Leads) && lasted(c.UpSince, HealthyFor, now) &&
			r.keepsUpWith(l) && r.Incomplete <= l.Incomplete && r.RecentLag < l.Lag/fasterBy && worthIt
	case BetterConnected:
		return c.Is(Leads) && r.Current(l) && lasted(c.MoreContactsSince, betterFor, now)
	case Preferred:
		return c.Is(Leads) && r.Current(l)
	}
	return false
}

// compare ranks two candidates by the measure that matters for the reason.
func (m TransferReason) compare(a, b Candidate) int {
	switch m {
	case Faster:
		return cmp.Compare(b.Replica.RecentLag, a.Replica.RecentLag)
	case BetterConnected:
		return cmp.Compare(a.Contacts, b.Contacts)
	}
	return 0
}

func lasted(since time.Time, least time.Duration, now time.Time) bool {
	return !since.IsZero() && now.Sub(since) >= least
}

func prefer(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

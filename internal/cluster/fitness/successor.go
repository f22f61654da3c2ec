package fitness

import (
	"cmp"
	"slices"
	"time"
)

// TransferReason is why a leader wants to transfer leadership. The more urgent the reason, the less is required of a candidate.
type TransferReason int

const (
	// WitnessStepDown: the leader is a witness. Any other node is better: even with its broker down, it can coordinate consumer groups.
	WitnessStepDown TransferReason = iota
	// Leave: the leader stops, leaves the cluster or has lost its broker, or an operator asks.
	Leave
	// Move: the group was reassigned to other nodes.
	Move
	// MoreCompleteReplicas: some of the leader's replicas are incomplete.
	MoreCompleteReplicas
	// RightClock: the leader's clock is off.
	RightClock
	// Faster: producers wait too long for the leader's disk, its network or its broker.
	Faster
	// BetterConnected: another node is in contact with more nodes.
	BetterConnected
	// Preferred: the group goes back to its preferred leader.
	Preferred
	// Drain: an operator wants the leader to lead nothing (lockstep drain).
	Drain
)

const (
	// HealthyFor is how long a broker must have been up after a failure before it counts again.
	HealthyFor = time.Second
	// betterConnectedFor is how long a candidate must have reached more peers than the leader. It is twice the lifetime of an
	// announcement, because nodes notice a peer's failure or start at different times.
	betterConnectedFor = 3 * time.Second
	// minSpeedup is how many times faster than a slow leader a candidate must be. Without this margin, leadership would move while
	// all nodes are about equally slow.
	minSpeedup = 4
	// urgentTransferLag is the produce latency at which leadership goes even to a node that is backing off or has lagged recently.
	urgentTransferLag = 10 * time.Second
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

	Commit time.Duration // see Paces.AtWorst
}

// Successor returns the best eligible candidate for the reason, 0 if there is none. A tie goes to the first.
func Successor(m TransferReason, l Leader, candidates []Candidate, now time.Time) int32 {
	candidates = slices.DeleteFunc(slices.Clone(candidates), func(c Candidate) bool { return !m.admits(c, l, now) })
	if len(candidates) == 0 {
		return 0
	}

	quickest := slices.MinFunc(candidates, func(a, b Candidate) int { return cmp.Compare(a.Commit, b.Commit) }).Commit
	fullest := slices.MaxFunc(candidates, func(a, b Candidate) int { return cmp.Compare(a.Replica.Broker, b.Replica.Broker) }).Replica.Broker
	return slices.MaxFunc(candidates, func(a, b Candidate) int {
		return cmp.Or(prefer(a.Is(Serves), b.Is(Serves)), prefer(!a.Leaving, !b.Leaving), prefer(!a.Drained, !b.Drained),
			m.compare(a, b), cmp.Compare(b.Replica.Incomplete, a.Replica.Incomplete), prefer(a.ClockOff == 0, b.ClockOff == 0),
			prefer(near(a.Replica.Broker, fullest), near(b.Replica.Broker, fullest)), // a lagging broker cannot serve yet
			prefer(!a.slowerThan(quickest), !b.slowerThan(quickest)), prefer(!a.Replica.BackingOff, !b.Replica.BackingOff),
			cmp.Compare(a.Replica.Broker, b.Replica.Broker))
	}).ID
}

// admits reports whether a candidate is eligible. A node with a wrong clock leads only if partitions would otherwise be
// offline. To prevent ping-pong, only urgent reasons accept a node with more incomplete replicas, and a drained node is
// accepted only if Drain would not transfer the group straight back.
func (t TransferReason) admits(c Candidate, l Leader, now time.Time) bool {
	if c.Drained && t > RightClock {
		return false
	}
	r := c.Replica
	switch t {
	case WitnessStepDown:
		// Accept a candidate too: its announcement may predate the election, and the previous leader may be dead.
		return c.Is(Votes) && (r.Follows() || r.Role == "candidate")
	case Leave:
		return c.Is(Serves) && r.Follows()
	case Move:
		return c.Is(Serves) && r.CaughtUp(l.Applied)
	case MoreCompleteReplicas:
		return c.Is(Serves) && lasted(c.UpSince, HealthyFor, now) && r.CaughtUp(l.RequiredIndex(r)) && r.Incomplete < l.Incomplete
	case RightClock, Drain:
		return c.Is(Leads) && r.CaughtUp(l.Applied) && r.Incomplete <= l.Incomplete
	case Faster:
		// In an overloaded cluster the brokers take turns in lagging, so a leadership transfer gains nothing.
		stableOrUrgent := !r.BackingOff && c.Node != nil && !c.RecentlyLate || l.Commit+l.Lag >= urgentTransferLag
		return c.fasterThan(l) && c.Is(Leads) && lasted(c.UpSince, HealthyFor, now) &&
			r.keepsUpWith(l) && r.Incomplete <= l.Incomplete && stableOrUrgent
	case BetterConnected:
		return c.Is(Leads) && r.Current(l) && !c.slowerThan(l.Commit) && lasted(c.MoreContactsSince, betterConnectedFor, now)
	case Preferred:
		return c.Is(Leads) && r.Current(l) && !c.slowerThan(l.Commit)
	}
	return false
}

// RequiredIndex returns the applied index with which a follower's report is compared at the beginning and the end of a copy. A busy
// group commits more than FarBehind entries while a report is in transit, so a broker whose lag is below Late only has to have
// reached AppliedBefore.
func (l Leader) RequiredIndex(r Replica) uint64 {
	if l.AppliedBefore == 0 || r.Lag >= Late {
		return l.Applied
	}
	return min(l.Applied, l.AppliedBefore+FarBehind)
}

// compare ranks two candidates by the measure that matters for the reason.
func (t TransferReason) compare(a, b Candidate) int {
	switch t {
	case Faster:
		return cmp.Compare(b.wait(), a.wait())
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

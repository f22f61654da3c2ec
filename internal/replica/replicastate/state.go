package replicastate

import "slices"

// State is what a broker has of one partition.
type State uint8

// A replica is due to have every batch that was committed more than a few seconds ago (fitness.MaxCompleteLag).
const (
	Unknown State = iota // the node or its broker is down, or the node does not hold the Raft group

	Ready  // it is served, and has all that is due
	Behind // it is served and correct, but may lack batches that are due
	New    // the broker is still creating it, and no batch is due yet

	Opening         // the node has not yet found or created the topic on the broker
	Connecting      // the node connects to the broker, or compares the broker's log with the committed log
	StuckOpening    // it has been Opening for too long, although the broker is up
	StuckConnecting // the same for Connecting

	Copying     // the node fetches batches from a peer's broker, because the Raft log no longer has them
	Refused     // the broker permanently rejects a committed batch
	Quarantined // it differs from the committed log
	Rebuilding  // it was quarantined, and its topic is being deleted and created again
	Suspended   // the node's state machine of the Raft group has diverged
	Closed      // the topic was deleted, or the node stops
)

// names are part of the messages between nodes and of the status in JSON, so a name must not change.
var names = [...]string{
	Unknown: "unknown", Ready: "ready", Behind: "behind", New: "new",
	Opening: "opening", Connecting: "attaching", StuckOpening: "stuck opening", StuckConnecting: "stuck attaching",
	Copying: "copying", Refused: "refused", Quarantined: "quarantined", Rebuilding: "rebuilding", Suspended: "suspended", Closed: "closed",
}

func (s State) String() string { return names[s] }

// MarshalText implements encoding.TextMarshaler.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. A state of a later release is Unknown.
func (s *State) UnmarshalText(text []byte) error {
	*s = stateNamed(string(text))
	return nil
}

func stateNamed(name string) State { return State(max(slices.Index(names[:], name), int(Unknown))) }

// IsServed reports whether the replica is a correct prefix of the committed log, which its node lets others read.
func (s State) IsServed() bool { return s == Ready || s == Behind }

// IsComplete reports whether the broker is known to have every batch that is due.
func (s State) IsComplete() bool { return s == Ready || s == New }

// IsQuarantined includes the rebuild that follows a quarantine.
func (s State) IsQuarantined() bool { return s == Quarantined || s == Rebuilding }

// IsStuck reports whether a running broker has kept the partition offline for too long.
func (s State) IsStuck() bool { return s == StuckOpening || s == StuckConnecting }

// IsDamaged reports whether the replica will not be complete for some time. One that only lags or reconnects is not damaged.
func (s State) IsDamaged() bool {
	return s == Copying || s == Suspended || s.IsQuarantined() || s.IsStuck()
}

// IsFaulty reports whether the replica is damaged, or its broker refuses a batch.
func (s State) IsFaulty() bool { return s.IsDamaged() || s == Refused }

// Stuck returns the state of a replica that has been Opening or Connecting for too long.
func (s State) Stuck() State {
	if s == Opening {
		return StuckOpening
	}
	return StuckConnecting
}

// IsInSync reports whether the replica stays in the ISR, provided that its node and broker are up. A quarantined replica does not,
// because its node's Raft log keeps no new records for it. A replica that is being copied does only if the older records have two
// other copies, which needs three brokers.
func (s State) IsInSync(hasThreeBrokers bool) bool {
	if s == Copying {
		return hasThreeBrokers
	}
	return s != Suspended && !s.IsQuarantined()
}

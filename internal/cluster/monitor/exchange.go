package monitor

import "slices"

// ExchangeState says whether a node was drained by lockstep exchange begin. Only that node has it on disk.
type ExchangeState string

const (
	ExchangeRunning ExchangeState = "running"
	ExchangeNone    ExchangeState = "none"
	// ExchangeUnknown: the node runs an older release, or no running node has heard it.
	ExchangeUnknown ExchangeState = "unknown"
)

// ExchangeOf returns the state of a drained node, also of one that is down. last are Monitor.LastAnnouncements.
func ExchangeOf(id int32, last map[int32]*Announcement) ExchangeState {
	switch own := last[id]; {
	case own.exchanges():
		return ExchangeRunning
	case own != nil && own.Exchange != nil:
		return ExchangeNone
	}

	for _, other := range last {
		if slices.Contains(other.HeardExchanges, id) {
			return ExchangeRunning
		}
	}
	return ExchangeUnknown
}

func (a *Announcement) exchanges() bool { return a != nil && a.Exchange != nil && *a.Exchange }

// heardExchanges returns the nodes that have last announced an exchange. It repeats no hearsay, which would circle for ever.
func heardExchanges(last map[int32]*Announcement) (ids []int32) {
	for id, a := range last {
		if a.exchanges() {
			ids = append(ids, id)
		}
	}

	slices.Sort(ids)
	return ids
}

package announce

import "slices"

// ExchangeState says whether a node was drained by lockstep exchange begin. The state is stored only on that node's disk.
type ExchangeState string

const (
	ExchangeRunning ExchangeState = "running"
	ExchangeNone    ExchangeState = "none"
	// ExchangeUnknown: no running node has heard the node.
	ExchangeUnknown ExchangeState = "unknown"
)

// ExchangeOf returns the exchange state of a drained node, even if the node is down. last is Monitor.LastAnnouncements.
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

// ExchangingNodes returns the nodes whose last announcement reported an exchange. It ignores the peers' HeardExchanges, because the
// nodes would otherwise keep repeating an exchange to each other after it has ended.
func ExchangingNodes(last map[int32]*Announcement) (ids []int32) {
	for id, a := range last {
		if a.exchanges() {
			ids = append(ids, id)
		}
	}

	slices.Sort(ids)
	return ids
}

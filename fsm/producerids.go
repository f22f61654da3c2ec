package fsm

import "github.com/twmb/franz-go/pkg/kerr"

// Two producers with one id lose records, because a partition takes the batches of one for retries of the other. Producers outlive
// the catalog that gave them their ids, so a counter is not enough. Producer ids therefore follow the clock, at one id for each
// microsecond, which no cluster can use up. Whatever a lost catalog has given out is then below what its successor gives out.
//
// The catalog's counter never falls, so the ids of one catalog are unique and ascending with any clock.

// ClockProducersLevel is the feature level with AllocateProducers.From.
const ClockProducersLevel = 15

const (
	// clockProducers is the number of ids that the clock can name. It lasts until the year 2112, and then the clock's ids repeat.
	clockProducers = 1 << 52
	// maxFollowedProducer is the highest id that moves the counter. It leaves room below 2^53, above which a client that holds an
	// id in a double is not exact.
	maxFollowedProducer = 3 << 51
	// lostProducers is more ids than a catalog gives out after its last backup, or after the last entry that a node has received.
	lostProducers = 1 << 32
)

// ProducerIDAt returns the producer id for a time in Unix microseconds. Different times have different ids, however wrong the
// clock is, unless they are 142 years apart.
func ProducerIDAt(unixMicro int64) int64 {
	return ClientProducerBase + int64(uint64(unixMicro)%clockProducers)
}

// ProducerIDAfter returns an id above all that a lost catalog has given out. next is its last known NextProducer.
//
// If next is ahead of the clock, then one of the clocks is wrong, and the lost catalog may have counted on from next. The skip
// depends on the time, so that two successors of one catalog do not begin at the same id.
func ProducerIDAfter(next, unixMicro int64) int64 {
	byClock := ProducerIDAt(unixMicro)
	if next < byClock {
		return byClock
	}
	return next + lostProducers + byClock%lostProducers
}

// AllocateProducers reserves a block of producer ids.
type AllocateProducers struct {
	Count int64 `json:"count"`
	// From is the lowest id that the block may have: ProducerIDAt of the proposer's clock. From ClockProducersLevel on.
	From int64 `json:"from,omitempty"`
}

func (c *Catalog) allocateProducers(a *AllocateProducers) Result {
	switch {
	case a.Count < 1 || a.Count > 1_000_000:
		return rejected(kerr.InvalidRequest.Code, "a block has 1 to 1000000 producer ids")
	case a.From != 0 && c.FeatureLevel < ClockProducersLevel:
		return rejected(kerr.InvalidRequest.Code, "producer ids follow the clock from feature level %d on", ClockProducersLevel)
	case a.From > maxFollowedProducer:
		return rejected(kerr.InvalidRequest.Code, "no clock names the producer id %d", a.From)
	}

	first := max(c.counters.nextProducer, a.From)
	c.counters.nextProducer = first + a.Count
	return Result{FirstProducerID: first}
}

// skipProducerID makes sure that an existing client's producer id is never allocated again. Only ids from an earlier Lockstep
// cluster come near the catalog's range. Some brokers give out random ids, which the counter would never reach by itself. It has
// followed them below ClockProducersLevel, and may still be among them.
func (c *Catalog) skipProducerID(id int64) {
	limit := int64(1<<60 - 1)
	if c.FeatureLevel >= ClockProducersLevel && c.counters.nextProducer <= maxFollowedProducer {
		limit = maxFollowedProducer
	}
	if id >= c.counters.nextProducer && id <= limit {
		c.counters.nextProducer = id + 1
	}
}

// NextProducer returns an id above all producer ids that were given out.
func (c *Catalog) NextProducer() int64 { return c.counters.nextProducer }

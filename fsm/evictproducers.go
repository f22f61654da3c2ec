package fsm

// EvictionLevel is the feature level with EvictProducers.
const EvictionLevel = 11

const evictionStateVersion = placesStateVersion + EvictionLevel

// ProducerProtectionMs is how long after its last batch or retry a producer is never evicted, on the replicated clock.
// By default Java clients retry a batch for two minutes, and librdkafka for five.
const ProducerProtectionMs = 15 * 60 * 1000

// EvictProducers drops idle producers before they expire, to free memory. The command names a time and no amount, so
// its effect depends neither on a node's settings nor on other partitions.
//
// The first one also sets Group.ProtectsProducers. Earlier entries must replay as older builds applied them.
type EvictProducers struct {
	// UsedBeforeMs is a time of the group's clock. Protected producers and those with an open transaction stay.
	UsedBeforeMs int64 `json:"used_before_ms,omitempty"`

	// Partitions that cannot tell which producers they forgot learn that all had ids below NextProducer. That holds only
	// for topics that were opened with a catalog up to CatalogIndex.
	NextProducer int64  `json:"next_producer,omitempty"`
	CatalogIndex uint64 `json:"catalog_index,omitempty"`
}

func (g *Group) evictProducers(a *EvictProducers) Result {
	g.ProtectsProducers = true
	for tp, p := range g.Partitions {
		p.producers.protected = true
		p.dropProducers(min(a.UsedBeforeMs, g.ClockMs-ProducerProtectionMs))

		if p.forgotProducers && a.NextProducer > 0 && g.Topics[tp.Topic].CatalogIndex <= a.CatalogIndex {
			p.forgotProducers = false
			p.expiredBelow = max(p.expiredBelow, uint64(a.NextProducer))
		}
	}
	return Result{}
}

// AdmitsAnySequence reports whether a partition lets even a new producer begin with any sequence.
func (g *Group) AdmitsAnySequence() bool {
	for _, p := range g.Partitions {
		if p.forgotProducers {
			return true
		}
	}
	return false
}

// ProducerCount counts the group's producers, once for each partition.
func (g *Group) ProducerCount() (n int) {
	for _, p := range g.Partitions {
		n += p.producers.len()
	}
	return n
}

// IdleProducers counts producers by the whole minutes for which they have been idle, once for each partition.
type IdleProducers [ProducerExpiryMs/60_000 + 1]int

// Add counts a group's producers that are no longer protected.
func (idle *IdleProducers) Add(g *Group) {
	for _, p := range g.Partitions {
		for pr := range p.producers.oldestFirst() {
			age := g.ClockMs - pr.usedMs
			if age <= ProducerProtectionMs {
				break
			}
			idle[min(age-1, ProducerExpiryMs)/60_000]++
		}
	}
}

// Cutoff returns the longest time that n producers have been idle for. If there are fewer, all have been idle for the
// result. It is 0 if there is none.
func (idle *IdleProducers) Cutoff(n int) (ms int64) {
	for minutes := len(idle) - 1; minutes >= 0 && n > 0; minutes-- {
		if idle[minutes] > 0 {
			n -= idle[minutes]
			ms = int64(minutes) * 60_000
		}
	}
	return ms
}

// makeRoomForProducer evicts the least recently used producer of a partition that has MaxProducers, unless that one is
// protected. A producer with an open transaction is passed over.
func (p *Partition) makeRoomForProducer(nowMs int64) {
	if p.producers.len() < MaxProducers {
		return
	}

	needed := p.producersInTransactions()
	for pr := range p.producers.oldestFirst() {
		if p.producers.protected && nowMs-pr.usedMs <= ProducerProtectionMs {
			return
		}
		if !needed[pr.id] {
			p.forgetProducer(pr.id)
			return
		}
	}
}

func (p *Partition) producersInTransactions() map[int64]bool {
	ids := make(map[int64]bool, len(p.transactions.open))
	for _, t := range p.transactions.open {
		ids[t.client] = true
	}
	return ids
}

func (p *Partition) forgetProducer(id int64) {
	p.producers.remove(id)
	if p.producers.protected {
		p.expiredBelow = max(p.expiredBelow, uint64(id)+1)
	} else {
		p.forgotProducers = true
	}
}

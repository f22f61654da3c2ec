package fsm

import (
	"cmp"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A cluster of one has no peer from which it could copy a quarantined replica, so it adopts the broker's log again. The new topic
// takes the place of the old one in a single entry. It has another id in the catalog, so that no hash, producer sequence or backup
// continues across the two histories. Everything that clients know stays: the name, the Kafka topic id, configs and offsets.

// ReadoptLevel is the feature level from which an adoption may replace a topic.
const ReadoptLevel = 14

// Replaced is the topic whose place an adopted one takes. It is never modified.
type Replaced struct {
	Topic uint64 `json:"topic"`
	// UsedBelow has, by partition, the offset below which clients may have seen records that the adopted log does not have.
	UsedBelow map[int32]int64 `json:"used_below,omitempty"`
}

// HasOneNode reports whether the cluster consists of one node, and no other is joining or leaving.
func (c *Catalog) HasOneNode() bool {
	return c.countNodes(NodeMember) == 1 && c.changingNode(0) == nil
}

// ReplacesTopic reports whether a topic has taken the place of another, and is not open yet.
func (c *Catalog) ReplacesTopic() bool {
	for t := range c.PendingTopics() {
		if t.Replaces != nil {
			return true
		}
	}
	return false
}

// mayReplace rejects the replacement of a topic, unless it is the live topic of that name in a cluster of one.
func (c *Catalog) mayReplace(name string, topic uint64) Result {
	old := c.TopicByName(name)
	switch {
	case c.FeatureLevel < ReadoptLevel:
		return rejected(kerr.InvalidRequest.Code, "this needs feature level %d", ReadoptLevel)
	case !c.HasOneNode():
		return rejected(kerr.InvalidRequest.Code, "only a cluster of one node adopts a topic again")
	case old == nil || old.ID != topic || old.State != TopicLive:
		return rejected(kerr.InvalidRequest.Code, "topic %q is being changed or deleted", name)
	}
	return Result{}
}

// mayReserve rejects a reservation whose topic could not be adopted.
func (c *Catalog) mayReserve(a *ReserveTopic) Result {
	if a.Replaces != 0 {
		return c.mayReplace(a.Name, a.Replaces)
	}
	if len(c.Placements) > 0 {
		return rejected(kerr.InvalidRequest.Code, "topics are adopted while every node holds every Raft group: this cluster already has a placement (lockstep rebalance)")
	}
	return c.mayUseName(a.Name)
}

func (c *Catalog) mayUseName(name string) (r Result) {
	if t := c.TopicByName(name); t != nil {
		r = rejected(kerr.TopicAlreadyExists.Code, "topic %q already exists", name)
		r.Topic = t.ID
	}
	return r
}

// mayTakeName rejects an adoption whose name belongs to a topic that it may not replace.
func (c *Catalog) mayTakeName(a *AdoptTopic) Result {
	if a.Replaces == nil {
		return c.mayUseName(a.Name)
	}
	return c.mayReplace(a.Name, a.Replaces.Topic)
}

// replaceTopic removes a topic from the catalog, and gives t all that clients know of it. The partitions stay in their Raft groups,
// whose terms are part of the leader epochs.
func (c *Catalog) replaceTopic(t *CatalogTopic, a *AdoptTopic) {
	old := c.Topics[a.Replaces.Topic]
	t.Replaces = a.Replaces
	t.Config = old.Config
	t.Replicas = old.Replicas
	t.Factor = old.Factor
	t.RestoredFrom = old.RestoredFrom
	t.KnownAs = &KnownAs{ID: old.KafkaID(c.TopicSeed), Epochs: cmp.Or(old.KnownAs, new(KnownAs)).Epochs}
	t.EpochOffset = old.EpochOffset + 1 // some clients accept a leader again only in a higher epoch
	t.Recreated = true                  // running producers continue their sequences and their transactions
	t.Groups = c.spread(old.Groups, t.ID, int32(len(a.Adopted.Partitions)), a.Groups)

	c.Consumers.MoveTopic(old.ID, t.ID)
	c.RemoveTopic(old.ID)
	c.dropRebuild(old.ID)
	c.forgetLost(old.ID)
}

// ReservationsAfterAdoption returns the reservations, by Raft group, that keep a topic from using the offsets of the topic that it
// replaces.
func (t *CatalogTopic) ReservationsAfterAdoption() map[uint32][]Reservation {
	reservations := make(map[uint32][]Reservation)
	for _, n := range slices.Sorted(maps.Keys(t.Replaces.UsedBelow)) {
		used := t.Replaces.UsedBelow[n]
		end := (&Open{Adopted: t.Adopted}).AdoptedEnd(n)
		if n < 0 || int(n) >= len(t.Groups) || used <= end {
			continue
		}
		group := t.Groups[n]
		reservations[group] = append(reservations[group], newReservation(TP{Topic: t.ID, Partition: n}, end, used-end))
	}
	return reservations
}

// RememberedBatches returns the batches whose retries the partition would recognize, in no order. The batches of one producer
// follow each other, the oldest first.
func (p *Partition) RememberedBatches() (all []AdoptedBatch) {
	for i := range p.producers.rows {
		pr := &p.producers.rows[i]
		sequence := addSequence(pr.lastSeq, 1)
		for _, count := range pr.counts[:pr.kept] {
			sequence = addSequence(sequence, -count)
		}
		for n, count := range pr.counts[:pr.kept] {
			all = append(all, AdoptedBatch{Producer: pr.id, Epoch: pr.epoch, Sequence: sequence, Count: count, Offset: pr.offsets[n]})
			sequence = addSequence(sequence, count)
		}
	}
	return all
}

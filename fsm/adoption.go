package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A broker may hold topics from before Lockstep, which the cluster adopts. Until the catalog has their names, no topic may be
// reported as unknown or be created. Everything here needs feature level WitnessLevel.

// Adoption tracks the import of the brokers' existing topics and clients. It is replaced, never modified.
type Adoption struct {
	Done    bool     `json:"done,omitempty"`    // every broker's topics have been listed once
	Waiting []string `json:"waiting,omitempty"` // the topics that wait for adoption, sorted
	// Transactional says that transactional producers were taken over from a broker.
	Transactional bool `json:"transactional,omitempty"`
	Upgraded      bool `json:"upgraded,omitempty"` // see Catalog.Upgraded
}

// NoteBrokerTopics records that every broker's topics were listed, and which wait for adoption now.
type NoteBrokerTopics struct {
	Waiting []string `json:"waiting,omitempty"`
}

// KnownAs is the topic id and leader epochs that running clients have for an adopted topic. They treat a new id as a
// new topic, and ignore Metadata with a lower leader epoch. So both are kept for ever.
type KnownAs struct {
	ID     [16]byte `json:"id,omitzero"`      // zero if the broker has no topic ids
	Epochs []int32  `json:"epochs,omitempty"` // by partition; -1 if the broker named none
}

// KafkaID returns the id that clients see.
func (t *CatalogTopic) KafkaID(seed TopicSeed) [16]byte {
	if t.KnownAs != nil && t.KnownAs.ID != [16]byte{} {
		return t.KnownAs.ID
	}
	return seed.ID(t.ID)
}

// BrokersUnasked reports whether the cluster is new and has not yet listed its brokers' existing topics. A cluster from an older
// release stops being new with its first topic.
func (c *Catalog) BrokersUnasked() bool {
	if c.Adoption.Done || len(c.names.deleted) > 0 {
		return false
	}
	if c.FeatureLevel < WitnessLevel {
		return len(c.Topics) == 0
	}
	return c.names.index.created == 0
}

// Upgraded reports whether the cluster has run a build that does not ask the brokers for their topics. Nothing depends on it, but
// it is part of the stored state, so a replay of the log must derive it.
func (c *Catalog) Upgraded() bool {
	return c.Adoption.Upgraded || c.FeatureLevel > CoordinatorLevel && c.FeatureLevel < WitnessLevel
}

func belowWitnessLevel() Result {
	return rejected(kerr.InvalidRequest.Code, "this needs feature level %d", WitnessLevel)
}

func (c *Catalog) noteBrokerTopics(index uint64, a *NoteBrokerTopics) Result {
	if c.FeatureLevel < WitnessLevel {
		return belowWitnessLevel()
	}
	c.Adoption.Done = true
	c.Version = index
	c.setWaiting(slices.Compact(slices.Sorted(slices.Values(a.Waiting))))
	return Result{}
}

// setWaiting records the sorted names as waiting for adoption, except names that are already in the catalog.
func (c *Catalog) setWaiting(names []string) {
	c.Adoption.Waiting = nil
	for _, name := range names {
		if c.TopicByName(name) == nil {
			c.Adoption.Waiting = append(c.Adoption.Waiting, name)
		}
	}
	c.forgetLastBatches()
}

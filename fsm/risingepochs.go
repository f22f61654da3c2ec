package fsm

import "github.com/twmb/franz-go/pkg/kerr"

// Clients ignore a leader whose epoch is below one that they have seen, and some also ignore a new leader in the same epoch. The
// leader epoch of a partition is therefore the sum of three numbers, none of which ever falls:
//
//   - the epoch that the partition had on its broker, if it was adopted;
//   - the topic's EpochOffset, which continues the epochs of an earlier topic with the same name;
//   - the term of the partition's Raft group.

// RisingEpochsLevel is the feature level from which leader epochs rise. An older node shows a constant epoch, which a client would
// ignore after it had seen a higher one.
const RisingEpochsLevel = 13

// epochOneLevel is the feature level from which a new topic begins at epoch 1.
const epochOneLevel = 14

// SkippedEpochs is how many elections a recovery or a restore assumes to have missed. Running clients may have seen their epochs.
const SkippedEpochs = 10_000

// maxEpochOffset leaves half of the epochs to the terms. A topic that would begin above it begins like one with a new name.
// Only a name that is deleted and created again a great many times gets there.
const maxEpochOffset = 1 << 30

// HighestEpoch returns the highest leader epoch of the topic's partitions, if no Raft group is beyond the given term.
func (t *CatalogTopic) HighestEpoch(term uint64) int32 {
	var adopted int32
	if t.KnownAs != nil {
		for _, epoch := range t.KnownAs.Epochs {
			adopted = max(adopted, epoch)
		}
	}
	return int32(min(uint64(adopted)+uint64(t.EpochOffset)+min(term, maxEpochOffset), maxEpochOffset+1))
}

// firstEpoch returns the epoch at which a topic with a new name begins. Clients leave the epoch of a position at 0 if they do not
// know it. A topic must therefore not use 0, or its consumers could not be told from those clients after it is deleted.
func (c *Catalog) firstEpoch() int32 {
	if c.FeatureLevel < epochOneLevel {
		return 0
	}
	return 1
}

// epochOffset returns the EpochOffset of a new topic, whose epochs must also exceed least.
func (c *Catalog) epochOffset(name string, least int32) int32 {
	return max(c.continuedEpochs(name, least), c.firstEpoch())
}

// adoptedEpochOffset is epochOffset for an adoption or a restore. A topic that clients already know may keep its batches' epochs.
func (c *Catalog) adoptedEpochOffset(a *AdoptTopic) int32 {
	if a.KnownAs != nil {
		return c.continuedEpochs(a.Name, a.EpochOffset)
	}
	return c.epochOffset(a.Name, a.EpochOffset)
}

// continuedEpochs returns the lowest offset from least on that is above the epochs of a deleted topic with this name.
func (c *Catalog) continuedEpochs(name string, least int32) int32 {
	offset := max(least, 0)
	if deleted, ok := c.names.remembered[name]; ok {
		offset = max(offset, deleted.Epoch+1) // the epoch of a batch has no term, and must differ from every epoch of the deleted topic
	}
	if offset > maxEpochOffset {
		return 0
	}
	return offset
}

func belowRisingEpochsLevel() Result {
	return rejected(kerr.InvalidRequest.Code, "this needs feature level %d", RisingEpochsLevel)
}

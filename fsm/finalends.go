package fsm

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// FinalEndsLevel is the feature level from which the catalog remembers where the logs of deleted topics ended, and from which
// restore point a topic was restored.
const FinalEndsLevel = 14

// UnknownEnd stands for a log end offset that the catalog's leader did not learn, because the result of the Close was lost.
const UnknownEnd = -1

// The catalog remembers this many deleted topics and partitions. It forgets the oldest topics first.
const (
	maxFinalTopics     = MaxDeletedNames
	maxFinalPartitions = 5 * MaxPartitions
)

// FinalEnds are the log end offsets of a deleted topic. Consumers may still hold positions up to them, so a restore under the
// same name continues there.
type FinalEnds struct {
	Topic uint64  `json:"topic"`
	Name  string  `json:"name"`
	Ends  []int64 `json:"ends"` // by partition; may be UnknownEnd
	// RestoreSources is CatalogTopic.RestoreSources, until a topic of this name is restored.
	RestoreSources []RestoreSource `json:"restore_sources,omitempty"`
	// LastBatches is CatalogTopic.LastBatches, while clients wait for the name.
	LastBatches LastBatches `json:"last_batches,omitempty"`
}

// FinalEnds returns the deleted topics whose log end offsets the catalog remembers, the oldest first.
func (c *Catalog) FinalEnds() []FinalEnds { return slices.Clone(c.names.finalEnds) }

func belowFinalEndsLevel() Result {
	return rejected(kerr.InvalidRequest.Code, "this needs feature level %d", FinalEndsLevel)
}

func validEnds(ends []int64) bool {
	if len(ends) == 0 || len(ends) > MaxPartitions {
		return false
	}
	return slices.Min(ends) >= UnknownEnd
}

// rememberEnds keeps an entry for each topic and not for each name, because a client may recreate a deleted topic before the
// operator restores it.
func (c *Catalog) rememberEnds(t *CatalogTopic, ends []int64) {
	if !validEnds(ends) {
		return
	}
	deleted := FinalEnds{Topic: t.ID, Name: t.Name, Ends: ends, RestoreSources: t.RestoreSources}
	if t.RestoreSources != nil {
		deleted.LastBatches = t.LastBatches
	}
	c.names.finalEnds = append(c.names.finalEnds, deleted)
	for exceedsFinalLimits(c.names.finalEnds) {
		c.names.finalEnds = slices.Delete(c.names.finalEnds, 0, 1)
	}
}

func exceedsFinalLimits(all []FinalEnds) bool {
	partitions := 0
	for _, t := range all {
		partitions += len(t.Ends)
	}
	return len(all) > maxFinalTopics || partitions > maxFinalPartitions
}

func (c *Catalog) decodeFinalEnds(r *stateReader, all []FinalEnds) {
	c.names.finalEnds = all
	if exceedsFinalLimits(all) {
		r.Fail("the log end offsets of too many deleted topics")
	}
	for _, t := range all {
		if !validEnds(t.Ends) || c.FeatureLevel < FinalEndsLevel {
			r.Fail("deleted topic %q has invalid log end offsets, at feature level %d", t.Name, c.FeatureLevel)
		}
	}
}

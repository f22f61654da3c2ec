package clientview

import (
	"iter"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/changes"
	"lockstep/internal/sys/persistent"
	"lockstep/proxy"
)

// catalogInputs are the topicInputs that change only with the catalog.
type catalogInputs struct {
	version uint64
	seed    fsm.TopicSeed
	catalog persistent.Map[uint64, *fsm.CatalogTopic]
}

// changedTopics are the topics that the catalog has created, replaced or removed since the last view.
type changedTopics struct {
	ids []uint64
	all bool // it is not known which
}

// catalogReader keeps a copy of the catalog's topics up to date.
type catalogReader struct {
	inputs catalogInputs
	seen   changes.Cursor

	deletedIDs map[[16]byte]bool
	growing    []string // sorted; the topics with new partitions that Metadata does not show yet
	adopting   []string // topics that are adopted and not open yet, or that a restore is about to write again
	rewritten  map[string]proxy.RewrittenTopic
}

// read is called under the catalog's read lock.
func (r *catalogReader) read(c *fsm.Catalog) (catalogInputs, changedTopics) {
	in := &r.inputs
	if r.rewritten == nil || in.version != c.Version {
		r.noteRewritten(c)
	}
	in.version = c.Version
	in.seed = c.TopicSeed
	r.deletedIDs = c.DeletedIDs()

	ids, complete := c.ChangedTopics(&r.seen)
	if !complete {
		in.catalog = persistent.Map[uint64, *fsm.CatalogTopic]{}
		ids = slices.Collect(maps.Keys(c.Topics))
	}
	for _, id := range ids {
		if t := c.Topics[id]; t != nil {
			in.catalog.Set(id, t)
		} else {
			in.catalog.Delete(id)
		}
	}

	if !complete || len(ids) > 0 {
		r.notePending(c.PendingTopics())
	}
	return *in, changedTopics{ids: ids, all: !complete}
}

func (r *catalogReader) notePending(pending iter.Seq[*fsm.CatalogTopic]) {
	r.growing = nil
	r.adopting = nil
	for t := range pending {
		if t.RestoreSources != nil {
			r.adopting = append(r.adopting, t.Name)
		}
		if t.State == fsm.TopicDeleting {
			continue
		}
		if int(t.Opened) < len(t.Groups) {
			r.growing = append(r.growing, t.Name)
		}
		if t.Adopted != nil && t.Opened == 0 {
			r.adopting = append(r.adopting, t.Name)
		}
	}
	slices.Sort(r.growing)
}

func (r *catalogReader) noteRewritten(c *fsm.Catalog) {
	r.rewritten = make(map[string]proxy.RewrittenTopic)
	for _, t := range c.RewrittenTopics() {
		r.rewritten[t.Name] = proxy.RewrittenTopic{KafkaID: t.KafkaID, Partitions: t.Partitions}
	}
}

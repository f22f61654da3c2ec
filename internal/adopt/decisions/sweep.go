package decisions

import (
	"context"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
)

const (
	sweepEvery = 30 * time.Second
	// keepFor is how long a row outlives its last commit. Kafka does not fsync, so a power cut must not find the row deleted, and the
	// markers or offsets that replace it only in memory.
	keepFor = time.Minute
)

// sweep is one search for the rows that the broker no longer needs.
type sweep struct {
	began    time.Time
	cluster  fsm.TopicSeed
	ours     map[string]uint64 // the catalog's topics
	onBroker map[string]broker.TopicInfo
	// waiting are the topics that wait for their adoption on any broker, sorted. mayWait is also true before they are listed.
	waiting []string
	mayWait bool
	// ends has the log end offsets of the partitions that have had transactions, as their Raft groups had them.
	ends map[fsm.TP]int64
	// caughtUp is the beginning of the last sweep whose ends the broker has reached.
	caughtUp time.Time
}

func (w *Writer) keepSweeping(ctx context.Context) {
	last := new(sweep)
	for watch.Pause(ctx, sweepEvery) {
		next, err := w.sweep(ctx, last)
		if err != nil {
			w.log.Debug("cannot delete the stored decisions of finished transactions now", "error", err)
		}
		last = next
	}
}

// sweep returns what the next sweep continues from.
func (w *Writer) sweep(ctx context.Context, last *sweep) (*sweep, error) {
	w.mu.Lock()
	isEmpty := len(w.copy.producers)+len(w.copy.offsets) == 0
	w.mu.Unlock()
	if isEmpty {
		return last, nil
	}

	ctx, cancel := context.WithTimeout(ctx, writeWithin)
	defer cancel()
	s, err := w.beginSweep(ctx, last)
	if err != nil {
		return last, err
	}
	w.sweepProducers(s)
	err = w.sweepOffsets(ctx, s)
	watch.Signal(w.inbox.hasNews)
	return s, err
}

func (w *Writer) beginSweep(ctx context.Context, last *sweep) (s *sweep, err error) {
	s = &sweep{began: time.Now(), ours: make(map[string]uint64), ends: make(map[fsm.TP]int64), caughtUp: last.caughtUp}
	if err := w.node.CatalogCurrent(ctx); err != nil { // a node that is cut off does not know which markers it lacks
		return nil, err
	}
	if s.onBroker, err = topicsByName(ctx, w.admin); err != nil {
		return nil, err
	}
	w.node.ReadCatalog(func(g *fsm.Group) {
		s.cluster = g.Catalog.TopicSeed
		s.waiting = g.Catalog.Adoption.Waiting
		s.mayWait = len(s.waiting) > 0 || g.Catalog.BrokersUnasked()
		for id, t := range g.Catalog.Topics {
			if t.State != fsm.TopicDeleting {
				s.ours[t.Name] = id
			}
		}
	})
	w.node.ReadGroups(func(g *fsm.Group) {
		for tp, p := range g.Partitions {
			if p.HadTransactions() {
				s.ends[tp] = p.NextOffset
			}
		}
	})

	for tp, end := range last.ends {
		if _, exists := s.ends[tp]; exists && !w.hasReached(tp, end) {
			return s, nil
		}
	}
	s.caughtUp = last.began
	return s, nil
}

// hasForeignTopics reports whether a topic of an earlier cluster may still wait for its adoption. This broker may have the only
// decision for a topic that only other brokers have.
func (s *sweep) hasForeignTopics() bool {
	for name := range s.onBroker {
		if _, isOurs := s.ours[name]; !isOurs {
			return true
		}
	}
	return s.mayWait
}

// awaitsAdoption reports whether an offset is in a topic of an earlier cluster. Such a topic may be adopted from another broker, whose
// coordinator has an older offset.
func (s *sweep) awaitsAdoption(key offsetKey, o *offset) bool {
	if _, isOurs := s.ours[key.topic]; isOurs {
		return false
	}
	return o.isIn(s.onBroker[key.topic], key.partition) || slices.Contains(s.waiting, key.topic)
}

// sweepProducers deletes the producers whose markers the broker has.
func (w *Writer) sweepProducers(s *sweep) {
	w.mu.Lock()
	defer w.mu.Unlock()

	c := &w.copy
	hasForeignTopics := s.hasForeignTopics()
	for id, p := range c.producers {
		var isFinished bool
		if p.Cluster == s.cluster {
			w.findMarkers(s, id, p)
			w.forgetWrittenMarkers(p)
			isFinished = len(p.Topics) == 0 && (len(p.Unlisted) == 0 || s.caughtUp.Sub(p.changed) >= keepFor)
		} else {
			isFinished = !hasForeignTopics
		}

		if isFinished && s.began.Sub(p.changed) >= keepFor {
			delete(c.producers, id)
		}
		c.dueProducers[id] = true
	}
}

// findMarkers asks the Raft groups about the markers that the applier has not named. The transaction may have no records in a
// partition, or its marker may have been written before a restart.
func (w *Writer) findMarkers(s *sweep, id int64, p *producer) {
	for name, topic := range p.Topics {
		if s.ours[name] != topic.ID {
			if p.changed.Before(s.began) { // otherwise the topic may be newer than the sweep
				delete(p.Topics, name)
			}
			continue
		}

		hosted := make(map[int32]bool)
		w.node.ReadGroups(func(g *fsm.Group) {
			for partition, m := range topic.Partitions {
				state := g.Partitions[fsm.TP{Topic: topic.ID, Partition: partition}]
				hosted[partition] = hosted[partition] || state != nil
				t := partlog.Transaction{Number: m.Number, Producer: id, Turn: m.Turn}
				if state != nil && m.end == 0 && hasMarker(g, state, t) {
					m.end = state.NextOffset
					topic.Partitions[partition] = m
					hosted[partition] = m.end > 0 // an empty log awaits nothing
				}
			}
		})
		if s.began.Sub(p.changed) >= keepFor { // a group that is behind has opened its partitions by now
			maps.DeleteFunc(topic.Partitions, func(partition int32, _ marker) bool { return !hosted[partition] })
		}
	}
}

// hasMarker reports whether a partition's log has all that it will ever have of a transaction.
func hasMarker(g *fsm.Group, p *fsm.Partition, t partlog.Transaction) bool {
	if slices.ContainsFunc(p.OpenTransactions(), func(open fsm.OpenTransaction) bool { return open.Transaction == t }) {
		return false
	}
	return p.HasEnded(t) || t.Number < txnids.FirstNumber(g.Recovery)
}

// sweepOffsets deletes the offsets that the broker's coordinator has. Commits are written while it asks the coordinator.
func (w *Writer) sweepOffsets(ctx context.Context, s *sweep) error {
	byGroup := make(map[string][]offsetKey)
	w.mu.Lock()
	for key, o := range w.copy.offsets {
		if s.began.Sub(o.decidedAt) >= keepFor {
			byGroup[key.group] = append(byGroup[key.group], key)
		}
	}
	w.mu.Unlock()

	var firstErr error
	for group, keys := range byGroup {
		has, err := w.admin.GroupOffsets(ctx, group, "")
		if err == nil {
			w.deleteCopied(s, keys, has)
		} else if firstErr == nil {
			firstErr = err
		}
	}
	return firstErr
}

func (w *Writer) deleteCopied(s *sweep, keys []offsetKey, has map[string][]broker.GroupOffset) {
	copied := make(map[place]broker.GroupOffset)
	for topic, offsets := range has {
		for _, o := range offsets {
			copied[place{topic, o.Partition}] = o
		}
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	for _, key := range keys {
		o := w.copy.offsets[key]
		if o == nil || s.began.Sub(o.decidedAt) < keepFor || s.awaitsAdoption(key, o) {
			continue
		}

		_, isOurs := s.ours[key.topic]
		if c, isCopied := copied[place{key.topic, key.partition}]; !isOurs || isCopied && o.isCoveredBy(c) {
			delete(w.copy.offsets, key)
			w.copy.makeDue(key)
		}
	}
}

// isCoveredBy reports whether the coordinator's offset neither repeats the input of the last transaction, nor skips any. It may be
// older than later plain commits, because the copy of a busy group always is.
func (o *offset) isCoveredBy(c broker.GroupOffset) bool {
	if c.Offset == o.Offset {
		return c.Metadata == string(o.Metadata)
	}
	return o.decided <= c.Offset && c.Offset < o.Offset
}

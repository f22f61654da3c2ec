package saved

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/repair"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/internal/sys/words"
)

const (
	countEvery = 2 * time.Second
	// namedTopics bounds the names in a warning, which is a part of each announcement.
	namedTopics = 3
)

// CountWaiting counts the unsaved records that only the local broker has, until ctx ends. damaged returns the topics that need a
// rebuild, and whether each rebuild is blocked. A blocked topic is read in full once, and incrementally afterwards.
func (s *Store) CountWaiting(ctx context.Context, damaged func() map[uint64]bool, describe func(id uint64) (Topic, bool)) {
	searches := make(map[uint64]*Search)
	for watch.Pause(ctx, countEvery) {
		before := searches
		searches = make(map[uint64]*Search)
		counts := make(map[string]int64)
		_, counted := s.counts()

		for id, waits := range damaged() {
			t, exists := describe(id)
			if !exists {
				continue
			}
			counts[t.Name] = counted[t.Name] // a broker that cannot be read still has them

			search := before[id]
			if search == nil && waits {
				search = s.Search(ignoringPeerErrors(t), countOnly)
			}
			if search == nil {
				continue
			}

			if err := search.Read(ctx); err != nil {
				s.cfg.Logger.Debug("cannot count the records that only this broker has", "topic", search.topic.Name, "error", err)
				continue
			}
			searches[id] = search
			counts[t.Name] = search.Records()
		}
		maps.DeleteFunc(counts, func(_ string, n int64) bool { return n == 0 })

		s.mu.Lock()
		s.onBroker = counts
		s.mu.Unlock()
	}
}

// ignoringPeerErrors lets a count continue while no peer has the partition. The count then includes only foreign records and
// records whose loss was accepted.
func ignoringPeerErrors(t Topic) Topic {
	read := t.ReadPeer
	t.ReadPeer = func(ctx context.Context, tp fsm.TP, from int64) (repair.Stretch, error) {
		if got, err := read(ctx, tp, from); err == nil {
			return got, nil
		}
		return repair.Stretch{End: math.MaxInt64}, nil
	}

	onlyHere := t.OnlyHere
	t.OnlyHere = func(ctx context.Context, tp fsm.TP) (*repair.Offsets, error) {
		if found, err := onlyHere(ctx, tp); err == nil {
			return found, nil
		}
		return new(repair.Offsets), nil
	}
	return t
}

// counts returns the records that await an operator's decision, by topic.
func (s *Store) counts() (inFiles, onBroker map[string]int64) {
	s.mu.Lock()
	defer s.mu.Unlock()

	inFiles = make(map[string]int64)
	for _, e := range s.entries {
		inFiles[e.Topic] += e.Records - e.Produced
	}
	return inFiles, s.onBroker
}

// Records counts the records that only this machine has: those that are saved, and those that are still on its broker.
func (s *Store) Records() (inFiles, onBroker int64) {
	files, broker := s.counts()
	return sum(files), sum(broker)
}

// Findings returns the warnings for lockstep status.
func (s *Store) Findings() (warnings []finding.Finding) {
	inFiles, onBroker := s.counts()
	if len(inFiles) > 0 {
		warnings = append(warnings, finding.New(finding.SavedRecords, "%d records that no broker has are saved in its data_dir (%s)", sum(inFiles), names(inFiles)).
			WithNext("run lockstep saved on that machine, which lists them; lockstep saved produce TOPIC appends them; "+
				"for a compacted topic add --to OTHER, since they may be older than its values"))
	}

	if len(onBroker) > 0 {
		warnings = append(warnings, finding.New(finding.SavedRecords, "its broker has %d records that no other broker has (%s)", sum(onBroker), names(onBroker)).
			WithNext("keep that broker's data until a rebuild has saved or adopted them"))
	}

	if len(s.unreadable) > 0 {
		warnings = append(warnings, finding.New(finding.SavedRecords, "it cannot read %d folders of saved records, such as %q", len(s.unreadable), s.path(s.unreadable[0])).
			WithNext("move them out of data_dir, read them with kafka-dump-log.sh, and restart the node"))
	}
	return warnings
}

func sum(byTopic map[string]int64) (total int64) {
	for _, n := range byTopic {
		total += n
	}
	return total
}

func names(byTopic map[string]int64) string {
	return words.List(slices.Sorted(maps.Keys(byTopic)), namedTopics)
}

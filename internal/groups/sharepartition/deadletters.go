package sharepartition

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/sharestate"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/groups/deadletter"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

const (
	// roundsAtOnce bounds the memory for copies, however many share-partitions have dead letters.
	roundsAtOnce    = 8
	lettersPerRound = 2000
	// stepTimeout bounds each step of a round: the checks, the reads and the writes.
	stepTimeout   = 10 * time.Second
	maxRetryPause = 5 * time.Second
	// maxStuckGroups is how many share groups a node names in its status.
	maxStuckGroups = 5
)

// letterWriter writes one share-partition's dead letters, until none is left or the term ends. It needs no member, and
// reads its work from the state machine. So a new leader continues where the old one stopped.
type letterWriter struct {
	m     *Manager
	key   sharestate.Key
	group *raftnode.Group
	term  uint64

	// Guarded by the Manager's lock.
	advanced time.Time // the start, or when letters were last written
	err      error     // of the last round
	logged   bool      // that it is stuck
}

// hasDeadLetterTopic reports whether a share group has one.
func (m *Manager) hasDeadLetterTopic(group string) (has bool) {
	m.node.Catalog().Read(func(s *fsm.Group) {
		has = s.Catalog.Consumers.Configs[group][groupconfig.DeadLetterTopic] != ""
	})
	return has
}

// resumeDeadLetters starts the writers for what earlier leaders have left.
func (m *Manager) resumeDeadLetters(g *raftnode.Group) {
	var keys []sharestate.Key
	g.Read(func(s *fsm.Group) {
		for k, q := range s.SharePartitions.All() {
			if len(q.DeadLetters) > 0 {
				keys = append(keys, k)
			}
		}
	})

	m.mu.Lock()
	defer m.mu.Unlock()
	for _, k := range keys {
		m.writeDeadLetters(k, g)
	}
}

// writeDeadLetters starts a writer unless one runs. The Manager's lock is held.
func (m *Manager) writeDeadLetters(k sharestate.Key, g *raftnode.Group) {
	term := termOf(g)
	if m.writers[k] != nil || term == 0 || m.ctx.Err() != nil || m.cfg.Broker == nil {
		return
	}

	w := &letterWriter{m: m, key: k, group: g, term: term, advanced: time.Now()}
	m.writers[k] = w
	m.wg.Go(w.run)
}

func (w *letterWriter) run() {
	most := lettersPerRound
	for {
		// Progress ends the inner loop, so the pauses after the next failure begin with the shortest.
		for range watch.Retries(w.m.ctx, retryPause, maxRetryPause) {
			written, err := w.round(most)
			if !w.continues(written, err) {
				return
			}
			if written > 0 {
				most = lettersPerRound
				break
			}

			// A write that timed out may be committed. Retrying with one letter keeps the duplicates few.
			most = 1
		}
	}
}

// continues notes the outcome of a round, and removes a writer that has finished.
func (w *letterWriter) continues(written int, err error) bool {
	m := w.m
	m.mu.Lock()
	defer m.mu.Unlock()

	w.err = err
	if written > 0 {
		w.advanced = time.Now()
		w.logged = false
	}

	// Written letters make room for deliveries.
	if p := m.partitions[w.key.TP]; p != nil {
		if q := p.shares[w.key.Group]; q != nil && q.current() {
			q.dispatch()
		}
	}

	_, left := w.unwritten(1)
	if len(left) == 0 || termOf(w.group) != w.term || m.ctx.Err() != nil {
		delete(m.writers, w.key)
		return false
	}
	return true
}

// read calls f with the replicated state, unless the share-partition is gone.
func (w *letterWriter) read(f func(*fsm.Partition, *sharestate.SharePartition)) {
	w.group.Read(func(s *fsm.Group) {
		if q := s.SharePartitions.Get(w.key); q != nil {
			f(s.Partitions[w.key.TP], q)
		}
	})
}

// unwritten returns the letters with the lowest offsets.
func (w *letterWriter) unwritten(most int) (from deadletter.Source, letters []deadletter.Letter) {
	w.read(func(p *fsm.Partition, q *sharestate.SharePartition) {
		from = deadletter.Source{Group: w.key.Group, Topic: p.Name, Partition: w.key.TP.Partition}
		for _, r := range q.DeadLetters {
			deliveries, rejected := r.DeadLetter()
			for offset := r.First; offset < r.End && len(letters) < most; offset++ {
				letters = append(letters, deadletter.Letter{Offset: offset, Deliveries: deliveries, Rejected: rejected})
			}
		}
	})
	return from, letters
}

// round writes some letters and commits that. It returns how many, also with an error.
func (w *letterWriter) round(most int) (int, error) {
	w.m.rounds <- struct{}{}
	defer func() { <-w.m.rounds }()

	from, letters := w.unwritten(most)
	if len(letters) == 0 || termOf(w.group) != w.term || w.m.ctx.Err() != nil {
		return 0, nil
	}

	topic, copies, err := w.destination()
	if err != nil {
		return 0, err
	}
	if topic == nil {
		w.warn(from, "dead letters are discarded, because the share group no longer has a topic for them", letters)
		return w.commit(letters)
	}

	if copies {
		letters, err = w.withCopies(letters)
		if len(letters) == 0 {
			return 0, fmt.Errorf("their records cannot be read: %w: run lockstep verify, or set the group's %s=false", err, groupconfig.DeadLetterCopy)
		}
	}

	ctx, cancel := context.WithTimeout(w.m.ctx, stepTimeout)
	defer cancel()
	written, refused := topic.Write(ctx, from, letters, w.m.view.NowMs())
	written, err = w.commit(letters[:written])

	if copies {
		bare := slices.DeleteFunc(letters[:written], func(l deadletter.Letter) bool { return l.Copied })
		w.warn(from, "dead letters have no copy, because their records are deleted or too large", bare)
	}
	return written, cmp.Or(refused, err)
}

// destination returns the dead-letter topic, nil if the group has none. A stale catalog must neither discard letters nor
// allow a write, so it catches up first.
func (w *letterWriter) destination() (topic *deadletter.Topic, copies bool, err error) {
	ctx, cancel := context.WithTimeout(w.m.ctx, stepTimeout)
	defer cancel()
	if err := w.m.requests.UpToDate(ctx); err != nil {
		return nil, false, fmt.Errorf("the group's configs cannot be read: %w", err)
	}

	config := w.m.requests.GroupConfig(w.key.Group)
	name := config.Value(groupconfig.DeadLetterTopic)
	if name == "" {
		return nil, false, nil
	}

	topic, err = deadletter.Open(ctx, w.m.cfg.DeadLetters, name)
	return topic, config.Value(groupconfig.DeadLetterCopy) == "true", err
}

// commit removes letters from the replicated state, and returns how many.
func (w *letterWriter) commit(letters []deadletter.Letter) (int, error) {
	if len(letters) == 0 {
		return 0, nil
	}

	update := &sharestate.Update{Key: w.key, Term: w.term}
	w.read(func(_ *fsm.Partition, q *sharestate.SharePartition) { update.StateEpoch = q.StateEpoch })
	for _, l := range letters {
		update.DeadLetters = addRun(update.DeadLetters, offsets{First: l.Offset, End: l.Offset + 1}, sharestate.Done)
	}

	r, err := w.group.ProposeAndWait(w.m.ctx, fsm.Binary(update))
	if err == nil && r.Verdict != fsm.Done {
		err = errors.New(r.Message)
	}
	if err != nil {
		return 0, fmt.Errorf("their progress cannot be committed: %w", err)
	}
	return len(letters), nil
}

func (w *letterWriter) warn(from deadletter.Source, event string, letters []deadletter.Letter) {
	if len(letters) > 0 {
		w.m.log.Warn(event, "share-group", hclog.Quote(announce.ShownGroup(from.Group)), "topic", from.Topic, "partition", from.Partition,
			"records", len(letters), "from", letters[0].Offset, "to", letters[len(letters)-1].Offset)
	}
}

// stuckDeadLetters counts the letters that do not advance by the share group's shown name, and returns a warning for each group.
// It logs new ones. The Manager's lock is held.
func (m *Manager) stuckDeadLetters() (waiting map[string]int64, found []finding.Finding) {
	waiting = make(map[string]int64)
	causes := make(map[string]error)
	for _, k := range slices.SortedFunc(maps.Keys(m.writers), sharestate.Key.Compare) {
		w := m.writers[k]
		if w.err == nil || time.Since(w.advanced) < stuckAfter {
			continue
		}

		group := announce.ShownGroup(k.Group)
		if !w.logged && causes[group] == nil {
			m.log.Warn("dead letters are stuck", "share-group", hclog.Quote(group), "error", w.err)
		}
		w.logged = true

		causes[group] = w.err
		w.read(func(_ *fsm.Partition, q *sharestate.SharePartition) {
			_, n := q.DeadLettersFrom(0)
			waiting[group] += n
		})
	}

	for i, group := range slices.Sorted(maps.Keys(waiting)) {
		if i == maxStuckGroups {
			return waiting, append(found, finding.New(finding.DeadLettersStuck, "the dead letters of %d more share groups are stuck", len(waiting)-i))
		}
		found = append(found, finding.New(finding.DeadLettersStuck, "%d dead letters of share group %q are stuck, and its deliveries stop at %s: %v",
			waiting[group], group, groupconfig.MaxLocks, causes[group]))
	}
	return waiting, found
}

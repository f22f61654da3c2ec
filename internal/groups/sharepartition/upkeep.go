package sharepartition

import (
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/fsm/sharestate"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

const (
	upkeepEvery = 2 * time.Second
	// stuckAfter is how long reads or dead letters may fail before status says so.
	stuckAfter = 30 * time.Second
)

// report is what upkeep has last seen of the share-partitions that this node leads.
type report struct {
	groups   []announce.ShareGroupReport // sorted
	findings []finding.Finding

	// stuckLetters has all of groups, and the deleted share groups whose dead letters are stuck.
	stuckLetters map[string]int64
}

// losses are a share-partition's records that no member has acknowledged, and that are never delivered again.
type losses struct {
	stateEpoch sharestate.StateEpoch
	deleted    int64 // the value of SharePartition.Deleted that is already reported
	dropped    int64 // at the delivery limit, and not logged yet
}

func (m *Manager) lossesOf(k sharestate.Key, q *sharestate.SharePartition) *losses {
	if l := m.losses[k]; l == nil || l.stateEpoch != q.StateEpoch {
		m.losses[k] = &losses{stateEpoch: q.StateEpoch, deleted: q.Deleted}
	}
	return m.losses[k]
}

func (m *Manager) noteDropped(k sharestate.Key, n int64) {
	m.metrics.atLimit.Add(float64(n))
	if l := m.losses[k]; l != nil {
		l.dropped += n
	}
}

// upkeep drops the share-partitions that the catalog no longer has, and reports on the others.
func (m *Manager) upkeep() {
	for watch.Pause(m.ctx, upkeepEvery) {
		entries, at := m.catalogEntries(nil)
		lag := make(map[string]int64)
		for _, g := range m.node.Groups() {
			m.logLosses(g, entries)
			if termOf(g) == 0 {
				continue
			}
			m.dropOutdated(g, at)
			m.resumeDeadLetters(g)
			for k, p := range positionsIn(g, entries) {
				lag[announce.ShownGroup(k.Group)] += max(p.Lag, 0)
			}
		}
		m.mu.Lock()
		maps.DeleteFunc(m.losses, func(k sharestate.Key, l *losses) bool { return entries[k].topic == "" && !at.Before(l.stateEpoch) })
		m.report.Set(m.newReport(lag))
		m.mu.Unlock()
	}
}

// dropOutdated deletes share-partitions that the catalog has deleted or reset. It skips those with a state epoch beyond reached,
// the local catalog's position before the call: a lagging catalog does not know a new share group yet.
func (m *Manager) dropOutdated(g *raftnode.Group, reached sharestate.StateEpoch) {
	var heads []sharestate.Head
	term := termOf(g)
	g.Read(func(s *fsm.Group) {
		for k, q := range s.SharePartitions.All() {
			if len(q.DeadLetters) == 0 {
				heads = append(heads, sharestate.Head{Key: k, StateEpoch: q.StateEpoch, Term: term})
			}
		}
	})
	m.node.Catalog().Read(func(s *fsm.Group) {
		heads = slices.DeleteFunc(heads, func(h sharestate.Head) bool {
			start, known := s.Catalog.Consumers.StartOf(h.Key)
			return reached.Before(h.StateEpoch) || known && !h.StateEpoch.Before(start.StateEpoch)
		})
	})
	for _, h := range heads {
		g.Propose(fsm.Binary(&sharestate.Drop{Head: h}), func(fsm.Result, error) {}) // the next round retries failures
	}
}

// logLosses logs records dropped or deleted unacknowledged. Followers count too, so a new leader reports no old ones.
func (m *Manager) logLosses(g *raftnode.Group, entries map[sharestate.Key]catalogEntry) {
	news := make(map[sharestate.Key]losses)
	leads := termOf(g) != 0
	m.mu.Lock()
	g.Read(func(s *fsm.Group) {
		for k, q := range s.SharePartitions.All() {
			if l := m.lossesOf(k, q); l.dropped > 0 || q.Deleted > l.deleted {
				news[k] = losses{deleted: q.Deleted - l.deleted, dropped: l.dropped}
				l.deleted = q.Deleted
				l.dropped = 0
			}
		}
	})
	m.mu.Unlock()
	for k, l := range news {
		log := m.log.With("share-group", hclog.Quote(announce.ShownGroup(k.Group)), "topic", entries[k].topic, "partition", k.TP.Partition)
		if l.dropped > 0 {
			log.Warn("records reached share.delivery.count.limit, and are not delivered again", "records", l.dropped,
				"next", "find out why consumers release them or lose their locks; they are still in the topic")
		}
		if l.deleted > 0 && leads {
			m.metrics.deleted.Add(float64(l.deleted))
			log.Warn("records were deleted before a share group had acknowledged them", "offsets", l.deleted,
				"next", "add consumers or raise the topic's retention; delete the share group if it is not used")
		}
	}
}

func (m *Manager) newReport(lag map[string]int64) (r report) {
	locks := make(map[string]int64)
	m.eachServed(func(q *served) {
		name := announce.ShownGroup(q.Group)
		for i := range q.undone {
			if q.undone[i].acquiredBy != nil {
				locks[name] += size(q.undone[i].offsets)
			}
		}
	})
	for _, name := range slices.Sorted(maps.Keys(lag)) {
		r.groups = append(r.groups, announce.ShareGroupReport{Name: name, Lag: lag[name], Locks: locks[name]})
	}
	for _, tp := range slices.SortedFunc(maps.Keys(m.partitions), fsm.TP.Compare) {
		if p := m.partitions[tp]; p.stuck.err != nil && p.stuck.last.Sub(p.stuck.since) > stuckAfter && time.Since(p.stuck.last) < stuckAfter {
			r.findings = []finding.Finding{finding.New(finding.QueueStuck, "share groups get no records of %s/%d: %v", p.committedLog(false).topic, tp.Partition, p.stuck.err)}
			break
		}
	}

	stuck, found := m.stuckDeadLetters()
	r.findings = append(r.findings, found...)

	r.stuckLetters = make(map[string]int64, len(lag))
	for name := range lag {
		r.stuckLetters[name] = 0
	}
	maps.Copy(r.stuckLetters, stuck)
	return r
}

// Announce adds the share groups' lag (a capped list) and the backlogs to the status that this node sends its peers.
func (m *Manager) Announce(a *announce.Announcement) {
	groups := m.report.Get().groups
	a.ShareGroups = groups[:min(len(groups), announce.MaxShareGroups)]
	a.Backlogs = m.backlogs()
}

// Findings are for lockstep status.
func (m *Manager) Findings() []finding.Finding { return m.report.Get().findings }

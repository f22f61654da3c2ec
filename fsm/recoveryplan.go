package fsm

import (
	"cmp"
	"maps"
	"slices"
)

// The Raft logs of a node that survived the loss of a majority end at different moments. So its catalog may lack a topic whose
// records it has, or list one that a Raft group has not opened yet, or has already closed. For each topic, the recovery keeps the
// newest state that any of the logs has.
//
// Clients have also seen ids that none of the logs has. The recovery skips more ids than the lost entries can have given out.

// skippedTopics keeps the ids of all 32,767 possible recoveries below those that partlog recognises in a producer id.
const skippedTopics = 1 << 24

// LoggedGroup is a Raft group as the log of a stopped node has it.
type LoggedGroup struct {
	State *Group // with all entries applied
	// Closed has the names of the topics for which the log holds a Close, by id. The state does not tell them from topics that were
	// never opened.
	Closed map[uint64]string

	lastEntryMs int64       // see NoteLeaderEntry
	reserved    map[TP]bool // the partitions that reserved offsets after the newest entry of a leader
	earlierEnds map[TP][]loggedEnd
	committed   []uint64 // numbers of transactions, in no order; the logs may hold millions
}

// NoteEntry adds the topics that an entry closes, and the transactions that it commits in partitions. Call it for all entries, in
// order.
func (g *LoggedGroup) NoteEntry(data []byte) error {
	if g.Closed == nil {
		g.Closed = make(map[uint64]string)
	}
	return eachCommandOf(data, []Kind{KindClose, KindRecover, KindEndTransaction, KindReserveOffsets}, func(args any) {
		switch a := args.(type) {
		case *Close:
			g.Closed[a.Topic] = a.Name
		case *Recover:
			if a.Reconcile == nil { // the ids of earlier topics may have been given out again since
				clear(g.Closed)
			}
		case *ReserveOffsets:
			g.noteReserved(a)
		case *EndTransaction:
			g.noteOutcome(a.Number, a.Outcome)
		}
	})
}

// eachCommandOf decodes those commands of an entry that have one of the kinds.
func eachCommandOf(entry []byte, kinds []Kind, f func(args any)) error {
	_, commands, err := DecodeEntry(entry)
	for _, c := range commands {
		if !slices.Contains(kinds, c.Kind) {
			continue
		}
		args, err := decodeCommand(c)
		if err != nil {
			return err
		}
		f(args)
	}
	return err
}

// RecoveryPlan is what a recovery appends to the logs of the survivor.
type RecoveryPlan struct {
	Catalog Reconciliation
	// Restored names the topics that only the Raft groups had, and Deleted those whose deletion the recovery completes.
	Restored, Deleted []string
	// Partitions are those of the topics that stay, sorted.
	Partitions []SurvivingPartition

	groups  []LoggedGroup
	kept    map[uint64]CatalogTopic     // by id
	gaps    map[uint32][]Reservation    // by group
	closes  map[uint32][]Close          // by group
	commits map[uint32][]EndTransaction // by group
}

// Commands returns the commands of a group's entry. Write the catalog's entry first: it holds every decision, so a recovery that
// is repeated after a crash keeps the same topics and transactions.
func (p *RecoveryPlan) Commands(group uint32, number int16, survivor int32) (commands []Command) {
	for _, c := range p.closes[group] {
		commands = append(commands, Control(KindClose, c))
	}
	commands = append(commands, p.gapCommands(group)...)

	recovery := Recover{Number: number, Survivor: survivor, Reconcile: &Reconciliation{}}
	if group == CatalogGroup {
		recovery.Reconcile = &p.Catalog
	}
	commands = append(commands, Control(KindRecover, recovery))
	for _, c := range p.commits[group] {
		commands = append(commands, Control(KindEndTransaction, c))
	}
	return commands
}

// PlanRecovery compares the Raft groups of a survivor, which are listed by id. unixMicro is the time of the recovery.
func PlanRecovery(groups []LoggedGroup, unixMicro int64) *RecoveryPlan {
	s := survivor{groups: groups, catalog: groups[CatalogGroup].State.Catalog, catalogIndex: groups[CatalogGroup].State.Index}
	s.commits = s.catalog.highestCommits()
	p := &RecoveryPlan{
		Catalog: Reconciliation{
			NextProducer: ProducerIDAfter(s.nextProducer(), unixMicro),
			NextTopic:    s.catalog.counters.nextTopic + skippedTopics,
			Ends:         make(map[uint64][]int64),
		},
		groups:  groups,
		kept:    make(map[uint64]CatalogTopic),
		gaps:    make(map[uint32][]Reservation),
		closes:  make(map[uint32][]Close),
		commits: make(map[uint32][]EndTransaction),
	}

	newest := s.newestByName()
	for _, id := range s.topicIDs() {
		t := s.newestState(id)
		p.Catalog.NextTopic = max(p.Catalog.NextTopic, id+1+skippedTopics)

		if newest[t.Name] > id || s.wasDeleted(t) { // a name is free only when its topic is deleted
			p.delete(s, t)
			continue
		}
		if s.catalog.Topics[id] == nil {
			p.Restored = append(p.Restored, t.Name)
		}
		p.keep(s, t)
	}
	p.commitTransactions(s)
	return p
}

func (p *RecoveryPlan) delete(s survivor, t *CatalogTopic) {
	p.Deleted = append(p.Deleted, t.Name)
	if s.catalog.Topics[t.ID] != nil {
		p.Catalog.Deleted = append(p.Catalog.Deleted, t.ID)
	}
	for _, g := range s.groups {
		if g.State.Topics[t.ID] != nil {
			p.closes[g.State.ID] = append(p.closes[g.State.ID], Close{CatalogIndex: g.State.CatalogIndex, Topic: t.ID, Name: t.Name})
		}
	}
}

// keep notes a topic's log ends. If a group lacks partitions or configs, it sets the topic back so far that the controller sends them.
func (p *RecoveryPlan) keep(s survivor, t *CatalogTopic) {
	ends := make([]int64, len(t.Groups))
	for n := range int32(len(ends)) {
		group, part := s.partition(t, n)
		switch {
		case part != nil:
			ends[n] = part.NextOffset
			t.Configured = min(t.Configured, group.Topics[t.ID].Revision)
			continue
		case n < t.Opened:
			t.Opened = 0 // with only some of the partitions, producers would send keys to the wrong ones
		}
		ends[n] = (&Open{Adopted: t.Adopted}).AdoptedEnd(n)
	}
	p.Catalog.Ends[t.ID] = ends
	p.notePartitions(s, t)

	listed := s.catalog.Topics[t.ID]
	if listed != nil { // the catalog keeps its own
		t.Adopted = nil
		t.KnownAs = nil
	}
	samePartitions := listed != nil && len(listed.Groups) == len(t.Groups) && listed.Opened == t.Opened
	sameConfig := listed != nil && listed.Revision == t.Revision && listed.Configured == t.Configured
	if !samePartitions || !sameConfig {
		p.Catalog.Changed = append(p.Catalog.Changed, *t)
	}
}

// survivor is the state of the node that is recovered.
type survivor struct {
	groups       []LoggedGroup
	catalog      *Catalog
	catalogIndex uint64       // of the catalog's last command
	commits      map[TP]int64 // see Catalog.highestCommits
}

// nextProducer returns a producer id above all that the catalog or a partition knows. A lost adoption may have brought the ids
// of an earlier cluster, which can be far above the catalog's.
func (s survivor) nextProducer() int64 {
	c := Catalog{FeatureLevel: ClockProducersLevel}
	c.counters.nextProducer = s.catalog.NextProducer()
	for _, g := range s.groups {
		for tp, p := range g.State.Partitions {
			for known := range p.producers.newestFirst() {
				c.skipProducerID(known.id)
			}
			if adopted := g.State.Topics[tp.Topic].Adopted.partition(tp.Partition); adopted != nil {
				for _, b := range adopted.Senders {
					c.skipProducerID(b.Producer)
				}
			}
		}
	}
	return c.NextProducer()
}

// topicIDs returns the topics that the catalog or a group has, in ascending order.
func (s survivor) topicIDs() []uint64 {
	ids := slices.Collect(maps.Keys(s.catalog.Topics))
	for _, g := range s.groups {
		ids = slices.AppendSeq(ids, maps.Keys(g.State.Topics))
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// newestByName returns the highest id that any log has for each name, also of topics that are deleted.
func (s survivor) newestByName() map[string]uint64 {
	newest := make(map[string]uint64)
	for id, t := range s.catalog.Topics {
		newest[t.Name] = id
	}
	for _, g := range s.groups {
		for id, o := range g.State.Topics {
			newest[o.Name] = max(newest[o.Name], id)
		}
		for id, name := range g.Closed {
			newest[name] = max(newest[name], id)
		}
	}
	return newest
}

// newestState returns a topic with the most partitions and the newest configs that the catalog or a group has for it.
func (s survivor) newestState(id uint64) *CatalogTopic {
	t := CatalogTopic{ID: id}
	if listed := s.catalog.Topics[id]; listed != nil {
		t = *listed
	}

	listed := len(t.Groups)
	total := int32(len(t.Groups))
	for _, g := range s.groups {
		o := g.State.Topics[id]
		if o == nil {
			continue
		}
		if t.Name == "" || o.Revision > t.Revision {
			t.Config = o.Config
			t.Pause = o.Pause
			t.Revision = o.Revision
		}
		t.Name = o.Name
		t.Adopted = cmp.Or(t.Adopted, o.Adopted)
		t.Recreated = t.Recreated || o.Recreated
		total = max(total, o.Total)
	}

	// The lost catalog may have spread the partitions in another way, so a partition stays in the group that has it.
	t.Groups = s.catalog.spread(t.Groups, id, total, uint32(len(s.groups)))
	for n := listed; n < len(t.Groups); n++ {
		for _, g := range s.groups {
			if g.State.Partitions[TP{Topic: id, Partition: int32(n)}] != nil {
				t.Groups[n] = g.State.ID
			}
		}
	}
	return &t
}

// partition returns the group of a topic's partition, and the partition if that group has it.
func (s survivor) partition(t *CatalogTopic, n int32) (*Group, *Partition) {
	g := s.groups[t.Groups[n]].State
	return g, g.Partitions[TP{Topic: t.ID, Partition: n}]
}

// wasDeleted reports whether one of the logs proves that a topic was deleted. The first group that closes a topic deletes it on
// the broker, so the topic cannot be kept then.
func (s survivor) wasDeleted(t *CatalogTopic) bool {
	if t.State == TopicDeleting || s.catalog.WasDeleted(t.ID) && !s.openedAfterCatalog(t.ID) {
		return true
	}
	for _, g := range s.groups {
		if g.Closed[t.ID] == t.Name && g.State.Topics[t.ID] == nil {
			return true
		}
	}

	// The Close may have been trimmed. A group that has heard from a later catalog has opened all that this one lists as opened.
	for n := range t.Opened {
		if g, part := s.partition(t, n); part == nil && g.CatalogIndex > s.catalogIndex {
			return true
		}
	}
	return false
}

// openedAfterCatalog reports whether a group got a topic from entries that the catalog has lost. The topic's id may be below the
// catalog's next one all the same, because an adoption reserves it earlier. A group that an interrupted recovery has not reached
// does not count: that recovery has already put every topic that it keeps into the catalog.
func (s survivor) openedAfterCatalog(id uint64) bool {
	return slices.ContainsFunc(s.groups, func(g LoggedGroup) bool {
		o := g.State.Topics[id]
		return o != nil && o.CatalogIndex > s.catalogIndex && g.State.Recovery >= s.groups[CatalogGroup].State.Recovery
	})
}

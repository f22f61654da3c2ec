package fsm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

const historyGroups = 3

// history is the Raft logs of a cluster, with an administrator and a controller that works in steps.
type history struct {
	t      *testing.T
	groups []*Group
	logs   [][][]byte // by group, the entries from index 1 on
}

func newHistory(t *testing.T) *history {
	h := &history{t: t, logs: make([][][]byte, historyGroups)}
	for id := range uint32(historyGroups) {
		h.groups = append(h.groups, NewGroup(id))
	}
	h.submit(CatalogGroup, Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: FeatureLevel, Seed: 1}))
	return h
}

func (h *history) catalog() *Catalog { return h.groups[CatalogGroup].Catalog }

func (h *history) submit(group uint32, commands ...Command) Result {
	h.t.Helper()
	entry := EncodeEntry(0, commands)
	h.logs[group] = append(h.logs[group], entry)
	results, err := h.groups[group].ApplyInTerm(1, uint64(len(h.logs[group])), entry)
	if err != nil {
		h.t.Fatal(err)
	}
	if results[0].Code == CodeStaleCatalog {
		h.t.Fatalf("group %d refuses the catalog's leader", group)
	}
	return results[0]
}

// reconcile does the next step of the controller for a topic.
func (h *history) reconcile(t *CatalogTopic) {
	index := h.groups[CatalogGroup].Index
	byGroup := make(map[uint32][]int32)
	for n, group := range t.Groups {
		if t.State != TopicOpening || int32(n) >= t.Opened {
			byGroup[group] = append(byGroup[group], int32(n))
		}
	}
	inGroups := func(command func(partitions []int32) Command) {
		for _, group := range slices.Sorted(maps.Keys(byGroup)) {
			h.submit(group, command(byGroup[group]))
		}
	}

	total := int32(len(t.Groups))
	switch {
	case t.State == TopicDeleting:
		inGroups(func([]int32) Command { return Control(KindClose, Close{index, t.ID, t.Name}) })
		h.submit(CatalogGroup, Control(KindTopicClosed, TopicClosed{Topic: t.ID}))
	case t.State == TopicOpening:
		inGroups(func(partitions []int32) Command {
			return Control(KindOpen, Open{CatalogIndex: index, Topic: t.ID, Name: t.Name, Total: total, Partitions: partitions, Config: t.Config, Revision: t.Revision})
		})
		h.submit(CatalogGroup, Control(KindTopicOpened, TopicOpened{t.ID, total}))
	case t.Configured < t.Revision:
		inGroups(func([]int32) Command {
			return Control(KindConfig, Config{index, t.ID, t.Name, t.Revision, t.Config, t.Pause})
		})
		h.submit(CatalogGroup, Control(KindTopicConfigured, TopicConfigured{t.ID, t.Revision}))
	}
}

func (h *history) reconcileAll() {
	for range 2 {
		for _, id := range slices.Sorted(maps.Keys(h.catalog().Topics)) {
			h.reconcile(h.catalog().Topics[id])
		}
	}
}

// step makes one random change.
func (h *history) step(rnd *rand.Rand) {
	name := fmt.Sprint("t", rnd.IntN(3))
	t := h.catalog().TopicByName(name)
	if t == nil {
		h.submit(CatalogGroup, Control(KindCreateTopic, CreateTopic{Name: name, Partitions: 1 + rnd.Int32N(3), Groups: historyGroups}))
		return
	}

	switch rnd.IntN(11) {
	case 0, 10:
		h.submit(CatalogGroup, Control(KindDeleteTopic, DeleteTopic{Topic: t.ID}))
	case 1:
		h.submit(CatalogGroup, Control(KindCreatePartitions, CreatePartitions{t.ID, int32(len(t.Groups)) + 1, historyGroups}))
	case 2:
		h.submit(CatalogGroup, Control(KindAlterTopicConfig, AlterTopicConfig{t.ID, t.Revision, map[string]string{"revision": fmt.Sprint(t.Revision + 1)}}))
	case 3:
		h.submit(CatalogGroup, Control(KindAllocateProducers, AllocateProducers{Count: 1000}))
	case 4, 5, 6:
		h.reconcile(t)
	default:
		if t.Opened > 0 {
			n := rnd.Int32N(t.Opened)
			h.submit(t.Groups[n], AppendCommand(TP{Topic: t.ID, Partition: n}, makeBatch(batchSpec{})))
		}
	}
}

// survivor returns a node that has only a part of each log.
func (h *history) survivor(rnd *rand.Rand) *history {
	s := newHistory(h.t)
	for group, log := range h.logs {
		for _, entry := range log[len(s.logs[group]):max(len(s.logs[group]), len(log)-rnd.IntN(2)*rnd.IntN(45))] {
			_, commands, _ := DecodeEntry(entry)
			s.submit(uint32(group), commands...)
		}
	}
	return s
}

func (h *history) logged() (groups []LoggedGroup) {
	for id, log := range h.logs {
		g := LoggedGroup{State: h.groups[id]}
		for _, entry := range log {
			if err := g.NoteEntry(entry); err != nil {
				h.t.Fatal(err)
			}
		}
		groups = append(groups, g)
	}
	return groups
}

// recover writes the entries of a recovery to the first groups. With fewer than all, it is one that has crashed.
func (h *history) recover(groups uint32) {
	plan, number := PlanRecovery(h.logged(), 0), h.groups[CatalogGroup].Recovery+1
	for group := range groups {
		h.submit(group, plan.Commands(group, number, 1)...)
	}
}

// ends returns the log end offsets of all groups.
func (h *history) ends() map[TP]int64 {
	ends := make(map[TP]int64)
	for _, g := range h.groups {
		for tp, p := range g.Partitions {
			ends[tp] = p.NextOffset
		}
	}
	return ends
}

// checkAgreement wants the groups to have exactly the catalog's partitions, with its configs.
func (h *history) checkAgreement() {
	h.t.Helper()
	listed := 0
	for id, t := range h.catalog().Topics {
		listed += len(t.Groups)
		for n, group := range t.Groups {
			g := h.groups[group]
			if g.Partitions[TP{Topic: id, Partition: int32(n)}] == nil || !maps.Equal(g.Topics[id].Config, t.Config) {
				h.t.Fatalf("the catalog has %+v, and group %d has %+v", t, group, g.Topics[id])
			}
		}
	}
	if open := len(h.ends()); open != listed {
		h.t.Fatalf("the groups have %d partitions, and the catalog lists %d", open, listed)
	}
	for _, g := range h.groups {
		if _, err := DecodeGroup(g.Encode()); err != nil {
			h.t.Fatal(err)
		}
	}
}

func TestRecoveryKeepsWhatAnyGroupHas(t *testing.T) {
	for seed := range uint64(500) {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 0))
			h := newHistory(t)
			for range 2 { // the second recovery meets what the first has left
				for range 80 {
					h.step(rnd)
				}
				h = recoverAndCheck(h, rnd)
			}
		})
	}
}

// recoverAndCheck returns the survivor of a cluster. The two share the entries of an earlier recovery.
func recoverAndCheck(lost *history, rnd *rand.Rand) *history {
	t, s := lost.t, lost.survivor(rnd)
	if slices.ContainsFunc(s.groups, func(g *Group) bool { return g.Recovery != lost.groups[0].Recovery }) {
		return lost // no node is a member without the entries of the last recovery
	}
	had, logged := s.ends(), s.logged()
	if rnd.IntN(3) == 0 {
		s.recover(1 + rnd.Uint32N(historyGroups))
	}
	s.recover(historyGroups)
	s.reconcileAll()
	s.checkAgreement()

	has := s.ends()
	for tp, end := range had {
		original := lost.catalog().Topics[tp.Topic]
		if now, kept := has[tp]; kept && now != end || !kept && original != nil && original.State != TopicDeleting {
			t.Fatalf("partition %s ended at %d before the recovery; kept: %t, end: %d", tp, end, kept, now)
		}
	}
	for _, g := range logged {
		for id, name := range g.Closed {
			if kept := s.catalog().TopicByName(name); kept != nil && kept.ID <= id {
				t.Fatalf("topic %d is kept, although group %d has deleted it on the broker", kept.ID, g.State.ID)
			}
		}
	}

	if c, old := s.catalog(), lost.catalog(); c.NewestTopic() < old.NewestTopic() || c.NextProducer() < old.NextProducer() {
		t.Fatalf("topic ids continue after %d and producer ids at %d, but the lost cluster was at %d and %d",
			c.NewestTopic(), c.NextProducer(), old.NewestTopic(), old.NextProducer())
	}
	return s
}

// A snapshot has replaced the entry that closed the topic, so only the group's catalog index tells of the deletion.
func TestRecoveryCompletesADeletionThatWasTrimmed(t *testing.T) {
	h := newHistory(t)
	id := h.submit(CatalogGroup, Control(KindCreateTopic, CreateTopic{Name: "t", Partitions: historyGroups, Groups: historyGroups})).Topic
	h.reconcileAll()
	h.submit(1, Control(KindClose, Close{CatalogIndex: h.groups[CatalogGroup].Index + 1, Topic: id, Name: "t"}))

	logged := h.logged()
	logged[1].Closed = nil
	if plan := PlanRecovery(logged, 0); !slices.Equal(plan.Catalog.Deleted, []uint64{id}) || len(plan.Catalog.Changed) > 0 {
		t.Errorf("the plan is %+v", plan)
	}
}

// The catalog has reserved the topic's id, so the id is below its next one although it has never had the topic.
func TestRecoveryKeepsAnAdoptedTopic(t *testing.T) {
	h := newHistory(t)
	id := h.submit(CatalogGroup, Control(KindReserveTopic, ReserveTopic{Name: "t"})).Topic
	adopted := &Adopted{Sources: []string{"a"}, Partitions: []AdoptedPartition{{End: 5}, {End: 7}}}
	h.submit(1, Control(KindOpenAdopted, Open{CatalogIndex: h.groups[CatalogGroup].Index + 1, Topic: id, Name: "t", Total: 2, Partitions: []int32{1},
		Revision: 1, Adopted: adopted}))

	if plan := PlanRecovery(h.logged(), 0); !slices.Equal(plan.Catalog.Ends[id], []int64{5, 7}) {
		t.Errorf("the log ends are %v", plan.Catalog.Ends)
	}
	h.recover(historyGroups)
	if got := h.catalog().TopicByName("t"); got == nil || got.Adopted == nil || h.catalog().Reserved("t") {
		t.Errorf("the catalog has %+v", got)
	}
	if _, err := DecodeGroup(h.groups[CatalogGroup].Encode()); err != nil {
		t.Error(err)
	}
}

// A recovery by an earlier release gave the id of a deleted topic to a new one. Group 2 still has the Close of the former.
func TestRecoveryKeepsATopicWithAReusedID(t *testing.T) {
	h := newHistory(t)
	h.submit(2, Control(KindClose, Close{Topic: 1, Name: "t"}))
	for group := range uint32(historyGroups) {
		h.submit(group, Control(KindRecover, Recover{Number: 1}))
	}
	h.submit(CatalogGroup, Control(KindCreateTopic, CreateTopic{Name: "t", Partitions: 1, Groups: historyGroups}))
	h.reconcileAll()

	if plan := PlanRecovery(h.logged(), 0); len(plan.Deleted) > 0 || len(plan.Catalog.Changed) > 0 {
		t.Errorf("the plan is %+v", plan)
	}
}

package adopt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/broker"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/sys/finding"
)

// A restore writes topics to one broker, and then adopts them: enters them in the catalog. Until then its node lists them as
// foreign (the broker's own), so clients get a retriable error and cannot create them. If the node loses data_dir, records on
// its broker still mark them as unfinished (package foreigntopics).

// restoreOf describes the restore that owns the topic in byNode, "" if there is none.
func restoreOf(byNode map[int32][]foreigntopics.ForeignTopic) (why string) {
	for id, topics := range byNode {
		switch {
		case len(topics) == 0 || !topics[0].Restoring:
		case topics[0].Unfinished:
			why = unfinishedOn(id, topics[0].Name)
		default:
			return fmt.Sprintf("node %d is restoring topic %q from the backup, and only the restore adopts it; lockstep restore --cancel removes it", id, topics[0].Name)
		}
	}
	return why
}

func unfinishedOn(node int32, name string) string {
	return fmt.Sprintf(holdsAPart+": restore it again, or run lockstep restore --cancel at that node", node, name)
}

func unfinishedWarning(all []ForeignTopic) finding.Finding {
	first := all[0].Copies[slices.IndexFunc(all[0].Copies, func(c ForeignCopy) bool { return c.topic.Unfinished })]
	return finding.New(finding.Restoring, "clients wait for %d topics that `lockstep adopt` lists as unfinished: "+holdsAPart, len(all), first.Node, all[0].Name).
		WithNext("restore them again")
}

const holdsAPart = "the broker of node %d holds a part of topic %q, from a restore that was not finished"

// Restored is a topic that a restore has written onto the local broker.
type Restored struct {
	Name         string
	Point        string  // the name of the restore point
	Ends         []int64 // by partition
	FirstNew     []int64 // by partition: the offset of the next record
	Config       map[string]string
	Factor       int32 // as in fsm.CatalogTopic
	Offsets      []fsm.AdoptedOffset
	GroupConfigs []consumers.GroupConfig // restored together with it
	Epochs       []int32                 // as in fsm.KnownAs
	EpochOffset  int32                   // as in fsm.AdoptTopic
	LastProducer int64
	KafkaID      [16]byte       // of the topic that the restore has taken from its running clients; zero if there was none
	Continues    *fsm.Continued // as in fsm.AdoptTopic
	Logs         foreigntopics.RestoredLogs
}

// Restoring sets the names that this node restores. Any goroutine.
func (a *Adopter) Restoring(names []string) {
	a.brokers.restoring.Set(slices.Sorted(slices.Values(names)))
}

// restores reports whether this node restores a name. That ends when the catalog has it.
func (b *BrokerTopics) restores(name string) bool {
	_, found := slices.BinarySearch(b.restoring.Get(), name)
	return found && b.node.TopicNamed(name) == nil
}

// withRestoring lists the names that this node restores, in place of what the broker has of them.
func (b *BrokerTopics) withRestoring(topics []foreigntopics.ForeignTopic) []foreigntopics.ForeignTopic {
	topics = slices.DeleteFunc(topics, func(t foreigntopics.ForeignTopic) bool { return b.restores(t.Name) })
	for _, name := range b.restoring.Get() {
		if b.restores(name) {
			topics = append(topics, foreigntopics.ForeignTopic{Name: name, Restoring: true})
		}
	}
	return topics
}

// anyRestores reports whether a running node has an unfinished restore, which lockstep status already shows.
func (a *Adopter) anyRestores() bool {
	for _, announced := range a.view.Announcements() {
		if announced.Restore != nil {
			return true
		}
	}
	return false
}

// endAbandonedPauses lets producers write to the topics whose restoring node is down, or has no restore. That is always safe; see
// fsm.Pause.
func (a *Adopter) endAbandonedPauses(ctx context.Context) {
	announced := a.view.Announcements()
	var abandoned []uint64
	a.node.Catalog().Read(func(g *fsm.Group) {
		for t := range g.Catalog.PendingTopics() {
			if t.Pause == nil || t.State == fsm.TopicDeleting {
				continue
			}
			if node := announced[t.Pause.Node]; node == nil || node.Restore == nil {
				abandoned = append(abandoned, t.ID)
			}
		}
	})

	for _, topic := range abandoned {
		if _, err := a.submit(ctx, fsm.KindPauseTopic, fsm.PauseTopic{Topic: topic}); err != nil {
			a.log.Debug("cannot end the pause of a topic yet", "topic-id", topic, "error", err)
		}
	}
}

// unfinishedRestores names the topics that a restore has deleted, and not written again.
func (a *Adopter) unfinishedRestores() (names []string) {
	a.node.Catalog().Read(func(g *fsm.Group) {
		for _, deleted := range g.Catalog.UnfinishedRestores() {
			names = append(names, deleted.Name)
		}
	})
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// stillRestored returns those of the waiting names whose topic a running restore may have deleted. Its node lists such a name only
// once it has applied the deletion, and a gap would make the catalog forget the topic's fsm.LastBatches.
func (a *Adopter) stillRestored(waiting []string) []string {
	if !a.anyRestores() {
		return nil
	}
	return slices.DeleteFunc(a.unfinishedRestores(), func(name string) bool { return !slices.Contains(waiting, name) })
}

// RestoreFindings warns of records that only the backup has, and that no node is restoring. Only the catalog's leader does.
func (a *Adopter) RestoreFindings() (all []finding.Finding) {
	if a.node.Catalog().Leading.Get() == nil || a.anyRestores() {
		return nil
	}
	for _, name := range a.unfinishedRestores() {
		all = append(all, finding.New(finding.Restoring, "a restore has deleted topic %s and has not finished, so only the backup has its records", name).
			WithNext("run lockstep restore %s before backup.keep has passed", name))
	}
	return all
}

// checkNoRestore keeps a cluster from ending while the brokers may lack a topic that was in use.
func (a *Adopter) checkNoRestore() error {
	if a.anyRestores() {
		return errors.New("a restore is not finished: wait for it, or run lockstep restore --cancel at its node")
	}
	return nil
}

// NameTaken reports whether the catalog has a topic of that name. Any goroutine.
func (a *Adopter) NameTaken(name string) bool { return a.node.TopicNamed(name) != nil }

// Adopted reports whether the topic was imported from a broker's log, as a restored one is. Any goroutine.
func (a *Adopter) Adopted(name string) bool {
	t := a.node.TopicNamed(name)
	return t != nil && t.Adopted != nil
}

// MayRestore returns why topics cannot be restored under these names. With onlyOnes no other topic may exist.
func (a *Adopter) MayRestore(ctx context.Context, names []string, onlyOnes bool) (err error) {
	ctx, cancel := context.WithTimeout(ctx, foreignTimeout)
	defer cancel()
	if err := a.requests.CatalogCurrent(ctx); err != nil {
		return err
	}
	a.node.Catalog().Read(func(g *fsm.Group) { err = mayRestore(g.Catalog, names, onlyOnes) })
	if err != nil {
		return err
	}
	byNode, silent := a.brokers.byNode(ctx, "")
	if why, down := silent[a.cfg.Self]; down {
		return fmt.Errorf("node %d cannot restore, because %s: name another with --admin", a.cfg.Self, why)
	}
	for _, id := range slices.Sorted(maps.Keys(byNode)) {
		for _, t := range byNode[id] {
			switch {
			case t.Unfinished: // the new restore replaces it
			case t.Restoring && (onlyOnes || slices.Contains(names, t.Name)):
				return fmt.Errorf("node %d restores topic %s already: wait for it, or run lockstep restore --cancel there", id, t.Name)
			case slices.Contains(names, t.Name):
				return fmt.Errorf("the broker of node %d holds a topic %s of its own, with %d offsets: pass another name with --as, "+
					"or delete it directly on that broker if nobody needs them", id, t.Name, offsetsOf(t))
			}
		}
	}
	return nil
}

func offsetsOf(t foreigntopics.ForeignTopic) (n int64) {
	for _, p := range t.Partitions {
		n += p.End - p.Start
	}
	return n
}

func mayRestore(c *fsm.Catalog, names []string, onlyOnes bool) error {
	switch {
	case len(c.Placements) > 0:
		return errors.New("topics are restored while every node holds every Raft group, and lockstep rebalance has placed them: restore into a new cluster, and copy from there")
	case !c.Adoption.Done:
		return errors.New("the cluster has not asked its brokers for their topics yet: lockstep status --wait 5m")
	case onlyOnes && len(c.Topics) > 0:
		return fmt.Errorf("--all needs a cluster without topics, and this one has %d: keep clients away from a new cluster until the restore has begun, or restore each with --topic", len(c.Topics))
	}
	for _, name := range names {
		if t := c.TopicByName(name); t != nil && t.State == fsm.TopicDeleting {
			return fmt.Errorf("topic %s is still being deleted: try again in a moment", name)
		} else if t != nil {
			return fmt.Errorf("topic %s exists, and a restore overwrites nothing: pass another name with --as; a restore under the topic's own name keeps its records", name)
		}
		if other := c.CollidingTopic(name); other != "" {
			return fmt.Errorf("topic %s would collide with %s, because '.' and '_' are the same in metric names: pass another name with --as", name, other)
		}
	}
	return nil
}

// AwaitRestored records at once in the catalog that the names being restored await adoption. It also syncs the catalog.
func (a *Adopter) AwaitRestored(ctx context.Context) error {
	if err := a.requests.CatalogCurrent(ctx); err != nil {
		return err
	}
	known, _ := topicListing(a.node)
	waiting := boundedNames(slices.Concat(known.Waiting, slices.DeleteFunc(slices.Clone(a.brokers.restoring.Get()), a.NameTaken)))
	if slices.Equal(waiting, known.Waiting) {
		return nil
	}
	_, err := a.submit(ctx, fsm.KindNoteBrokerTopics, fsm.NoteBrokerTopics{Waiting: waiting})
	return err
}

// Unadopted reports whether the local broker has a topic that is not the catalog's, and never was.
func (a *Adopter) Unadopted(ctx context.Context, name string) (bool, error) {
	t, err := a.brokers.foreign.Unbound(ctx, name)
	if errors.Is(err, broker.ErrNoTopic) || err == nil && t == nil {
		return false, nil
	} else if err != nil {
		return false, err
	}
	if err := a.voidAdoption(ctx, name); err != nil {
		return false, err
	}
	// The broker's topic may be the cluster's all the same: the source of an adoption, or a new empty replica, not yet linked.
	in := a.node.TopicNamed(name)
	return in == nil || !t.Empty() && (in.Adopted == nil || !foreigntopics.IsSource(in.Adopted, t.CopyID)), nil
}

// voidAdoption replaces a name's reservation, if it has one: an adoption whose response was lost could otherwise still
// be committed. The catalog is current afterwards.
func (a *Adopter) voidAdoption(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, foreignTimeout)
	defer cancel()
	err := a.requests.CatalogCurrent(ctx)
	reserved := false
	a.node.Catalog().Read(func(g *fsm.Group) { reserved = g.Catalog.Reserved(name) })
	if err != nil || !reserved {
		return err
	}
	if r, err := a.requests.Submit(ctx, fsm.CatalogGroup, fsm.KindReserveTopic, fsm.ReserveTopic{Name: name}); err != nil && r.Verdict != fsm.Rejected {
		return err
	}
	return a.requests.CatalogCurrent(ctx)
}

// AdoptRestored enters a restored topic in the catalog, with its configs and offsets at once.
func (a *Adopter) AdoptRestored(ctx context.Context, t Restored) error {
	reserved, err := a.submit(ctx, fsm.KindReserveTopic, fsm.ReserveTopic{Name: t.Name})
	if err != nil {
		return err
	}
	scan, err := a.brokers.foreign.ScanRestored(ctx, t.Name, reserved.Topic, t.Logs)
	switch {
	case err != nil:
		return fmt.Errorf("read it from the broker: %w", err)
	case scan.Problem != "":
		return fmt.Errorf("%w: %s", ErrNotAdoptable, scan.Problem)
	case !slices.EqualFunc(scan.Partitions, t.Ends, func(p fsm.AdoptedPartition, end int64) bool { return p.End == end }):
		return errors.New("the broker has lost some of what it was given") // the retry rewrites it
	}
	for n, first := range t.FirstNew {
		reserve(&scan.Partitions[n], first-t.Ends[n])
	}
	command := fsm.AdoptTopic{Topic: reserved.Topic, Name: t.Name, Groups: a.cfg.Groups, Config: t.Config, Offsets: t.Offsets, GroupConfigs: t.GroupConfigs,
		LastProducer: t.LastProducer, Adopted: &fsm.Adopted{Sources: []string{cmp.Or(scan.CopyID, foreigntopics.NoCopy)}, Partitions: scan.Partitions, Transactions: scan.Transactions}}
	command.Factor = t.Factor
	command.Adopted.Discard = a.unfinishedCopies(ctx, t.Name)
	command.EpochOffset = t.EpochOffset
	command.RestoredFrom = t.Point
	command.WasInUse = t.KafkaID != [16]byte{}
	command.Continues = t.Continues
	if t.Epochs != nil || command.WasInUse {
		command.KnownAs = &fsm.KnownAs{ID: t.KafkaID, Epochs: t.Epochs}
	}
	if err := a.submitAdoption(ctx, command); err != nil {
		return err
	}
	a.log.Info("restored a topic", "topic", t.Name, "topic-id", reserved.Topic)
	ctx, cancel := context.WithTimeout(ctx, foreignTimeout)
	defer cancel()
	return a.requests.AwaitPartitions(ctx, reserved.Topic, t.Name, len(t.Ends))
}

// unfinishedCopies returns the ids of what earlier restores of a name have left on other brokers.
func (a *Adopter) unfinishedCopies(ctx context.Context, name string) (ids []string) {
	ctx, cancel := context.WithTimeout(ctx, foreignTimeout)
	defer cancel()
	byNode, _ := a.brokers.byNode(ctx, name) // an unreachable broker keeps its partial topic
	for _, topics := range byNode {
		if len(topics) > 0 && topics[0].Unfinished && topics[0].CopyID != "" {
			ids = append(ids, topics[0].CopyID)
		}
	}
	return ids
}

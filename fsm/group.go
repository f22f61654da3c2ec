package fsm

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/changes"
	"lockstep/fsm/partlog"
	"lockstep/fsm/sharestate"
	"lockstep/fsm/txnids"
)

// CatalogGroup is the Raft group that also holds the catalog: the cluster's metadata, such as topics and nodes.
const CatalogGroup uint32 = 0

// Verdict is the outcome of a command.
type Verdict byte

const (
	Done      Verdict = iota // the command took effect, or changed nothing
	Appended                 // the batch was appended at BaseOffset
	Duplicate                // the batch had been appended at BaseOffset before
	Rejected                 // nothing changed; Code has Kafka's error
)

// Result is the outcome of one command. It is the same on every node. What the command adds to a partition's log is an
// Item.
type Result struct {
	At      LogPosition // the command's position
	Kind    Kind
	Verdict Verdict
	Code    int16  // Kafka error code if Rejected
	Message string // why, if Rejected

	TP         TP    // KindAppend, KindLogStart, KindTruncate
	BaseOffset int64 // Appended, Duplicate; KindLogStart: the log start offset; KindTruncate: the log end offset
	Count      int32 // Appended, Duplicate: how many offsets the batch takes
	LogStart   int64 // Appended, Duplicate: the partition's log start offset

	Truncated partlog.HashPoint // Done of KindTruncate: the new end of the log

	Transaction *TransactionResult // of commands about transactions

	// KindAppendMerged is Appended if one of its parts is. See Part.
	PartCount int32
	Parts     []PartResult // nil if all parts have the command's verdict

	Open       *Open // KindOpen, KindOpenAdopted; KindConfig: with the new settings, nil if nothing changed
	Partitions []TP  // KindOpen, KindOpenAdopted: those that were opened; KindClose: those that were closed; KindSkipOffsets, KindReserveOffsets: those with a gap

	Closed CloseResult // KindClose

	Topic           uint64 // KindCreateTopic, KindReserveTopic, KindAdoptTopic: the new topic's id
	FirstProducerID int64  // KindAllocateProducers: the block's first id

	Revision uint64 // KindCreateACLs, KindDeleteACLs, KindAlterQuotas, KindAlterUsers: Access.Revision afterwards; KindPauseTopic: the topic's

	Codes []int16 // KindCommitOffsets: Kafka's error code for each partition of each commit; nil if all are 0
}

// CloseResult is the part of a Result that describes a Close.
type CloseResult struct {
	Close   *Close
	LogEnds map[int32]int64 // Partition.FirstNewOffset of each partition that was closed
}

// Item is a batch or transaction marker that a command appended to a partition. A command may append several.
type Item struct {
	partlog.Item // its Batch aliases the entry
	TP           TP
	Command      LogPosition
	HashBefore   uint64                // of the partition's log before the item
	NextBefore   partlog.EpochSequence // the applier's epoch and sequence before it; a transaction's item does not carry them
	StableAfter  int64                 // Partition.StableOffset of the log that ends with it
}

// Applied is the outcome of an entry: a result for each command, and the appended items in order.
type Applied struct {
	Results []Result
	Items   []Item
}

// LogPosition is a command's position in a group's log: the Nth command, from 0, of the
// entry at Index.
type LogPosition struct {
	Index uint64
	Nth   int
}

// Before says whether p precedes o in the log.
func (p LogPosition) Before(o LogPosition) bool {
	return p.Index < o.Index || p.Index == o.Index && p.Nth < o.Nth
}

// EndOffset returns the first offset after the batch (Appended, Duplicate).
func (r *Result) EndOffset() int64 { return r.BaseOffset + int64(r.Count) }

// ErrOutOfOrder is returned when an entry does not follow the last applied one.
var ErrOutOfOrder = errors.New("raft entry applied out of order")

// Group is the state machine of one Raft group. It is not safe for concurrent use.
type Group struct {
	ID                uint32
	Index             uint64 // the last applied index
	ClockMs           int64  // the replicated clock: the sum of the entries' clock steps
	CatalogIndex      uint64 // the newest catalog that the proposer of an Open, Close or Config had read
	PartitionsVersion uint64 // counts changes of the set of partitions, for readers' caches

	// Recovery counts the recoveries from a lost quorum. It is also the producer epoch of the applier, which writes
	// committed batches to the local broker. So brokers fence an applier from before a recovery.
	Recovery int16

	KeepsSpans bool // partitions track their size and age for retention; see KeepSpans

	// ProtectsProducers says that no producer is evicted within ProducerProtectionMs; see EvictProducers.
	ProtectsProducers bool

	// Growth is a high estimate of what the last entry has added to Memory. It is not replicated.
	Growth int

	Partitions      map[TP]*Partition
	Topics          map[uint64]*Open           // the newest Open of each topic that has partitions here; never modified
	SharePartitions sharestate.SharePartitions // not in Partitions, which the applier clones
	Catalog         *Catalog                   // nil except in group 0

	derived       partitionIndex
	onlyPartition *TP // if not nil, Apply processes this partition only
}

// NewGroup returns the state machine of an empty log.
func NewGroup(id uint32) *Group {
	g := &Group{ID: id, Partitions: make(map[TP]*Partition), Topics: make(map[uint64]*Open), SharePartitions: make(sharestate.SharePartitions)}
	g.derived = partitionIndex{changed: changes.New[TP](), byTopic: make(map[uint64][]int32)}
	if id == CatalogGroup {
		g.Catalog = newCatalog()
	}
	return g
}

// OnlyPartition returns a copy of the state machine that follows one partition. It gives
// that partition's commands the same verdicts, because no verdict depends on another
// partition. It ignores the catalog's commands.
func (g *Group) OnlyPartition(tp TP) *Group {
	c := &Group{ID: g.ID, Index: g.Index, ClockMs: g.ClockMs, CatalogIndex: g.CatalogIndex, Recovery: g.Recovery, KeepsSpans: g.KeepsSpans,
		Partitions: make(map[TP]*Partition), Topics: make(map[uint64]*Open), ProtectsProducers: g.ProtectsProducers, onlyPartition: &tp}
	c.derived.byTopic = make(map[uint64][]int32)
	if p, ok := g.Partitions[tp]; ok {
		c.addPartition(p.clone())
		c.Topics[tp.Topic] = g.Topics[tp.Topic]
		c.derived.adopted = c.adoptedIn(tp.Topic)
	}
	return c
}

// Apply is ApplyInTerm for callers that track only the partitions' logs. From CoordinatorLevel on it ignores consumer groups,
// share-partitions, and the catalog's transactions.
func (g *Group) Apply(index uint64, data []byte) (a Applied, err error) {
	a.Results, err = g.applyEntry(0, index, data, &a.Items)
	return a, err
}

// ApplyInTerm applies the commands of an entry in order, and returns their results. If it returns an error, the entry
// has changed nothing, and the node must stop before it.
func (g *Group) ApplyInTerm(term, index uint64, data []byte) ([]Result, error) {
	return g.applyEntry(term, index, data, nil)
}

// gains appends one command's items to partition logs, and collects them if items is not nil.
type gains struct {
	group *Group
	at    LogPosition
	items *[]Item
}

// append is the only place where a partition's log grows.
func (g gains) append(p *Partition, it partlog.Item) {
	before := p.End()
	p.append(it)
	g.group.derived.changed.Note(p.TP)
	g.group.Growth += ProducerMemory * p.producers.added
	p.producers.added = 0
	if g.items != nil {
		*g.items = append(*g.items, Item{Item: it, TP: p.TP, Command: g.at, HashBefore: before.Hash, NextBefore: before.Next, StableAfter: p.StableOffset()})
	}
	if g.group.KeepsSpans {
		p.addToSpans(it, g.group.ClockMs)
	}
}

func (g *Group) applyEntry(term, index uint64, data []byte, items *[]Item) ([]Result, error) {
	if index <= g.Index {
		return nil, fmt.Errorf("group %d index %d after %d: %w", g.ID, index, g.Index, ErrOutOfOrder)
	}
	elapsed, cmds, err := DecodeEntry(data)
	if err != nil {
		return nil, fmt.Errorf("group %d index %d: %w", g.ID, index, err)
	}
	decoded := make([]any, len(cmds))
	for i, c := range cmds {
		if decoded[i], err = decodeCommand(c); err != nil {
			return nil, fmt.Errorf("group %d index %d command %d: %w", g.ID, index, i, err)
		}
	}
	g.Index = index
	g.Growth = 0
	g.ClockMs += int64(min(elapsed, MaxElapsedMs))
	if g.Catalog != nil {
		g.Catalog.entry = entry{term, g.StateEpoch()}
	}
	results := make([]Result, 0, len(cmds))
	for i, c := range cmds {
		at := LogPosition{Index: index, Nth: i}
		r := g.apply(term, decoded[i], gains{g, at, items})
		r.At = at
		r.Kind = c.Kind
		results = append(results, r)
		if !c.Kind.OfPartition() {
			g.Growth += memoryPerCommandByte*len(c.Body) + partitionMemory*len(r.Partitions)
		}
	}
	return results, nil
}

func (g *Group) apply(term uint64, args any, log gains) Result {
	switch a := args.(type) {
	case appendArgs:
		return g.append(a, log)
	case *mergedArgs:
		return g.appendMerged(a, log)
	case *RefusedBatch:
		return g.refusedBatch(a)
	case *Open:
		return g.open(a)
	case *Close:
		return g.close(a)
	case *ForgetLostBatches:
		return g.forgetLostBatches(a)
	case *LogStart:
		return g.logStart(a)
	case *Truncate:
		return g.truncate(a)
	case *Recover:
		return g.recover(a)
	case *SkipOffsets:
		return g.skipOffsets(a, log)
	case *ReserveOffsets:
		return g.reserveOffsets(a)
	case *Config:
		return g.config(a)
	case *ExpireProducers:
		return g.expireProducers()
	case *EvictProducers:
		return g.evictProducers(a)
	case *KeepSpans:
		return g.keepSpans()
	case *AdoptProducers:
		return g.adoptProducers(a)
	case sharestate.Command:
		return g.applySharePartition(term, a)
	}
	if r, ok := g.applyInPartitions(args, log); ok {
		return r
	}
	if g.onlyPartition != nil {
		return Result{}
	}
	if g.Catalog == nil {
		return rejected(kerr.InvalidRequest.Code, "only group 0 has a catalog")
	}
	if a, ok := args.(*NoteBrokerTopics); ok {
		return g.Catalog.noteBrokerTopics(g.Index, a)
	}
	if a, ok := args.(txnids.Command); ok {
		return g.applyTransaction(a)
	}
	if r, ok := g.Catalog.applyConsumers(args, g.ClockMs); ok {
		return r
	}
	if r, ok := g.Catalog.applyAccess(g.Index, args); ok {
		return r
	}
	return g.Catalog.apply(g.Index, g.ClockMs, args)
}

func (g *Group) append(a appendArgs, log gains) Result {
	p, ok := g.Partitions[a.tp]
	if !ok {
		return g.notOpen(a.tp)
	}
	r := p.admit(a.batch, g.rules(a.tp, 0), g.ClockMs)
	if r.Verdict == Appended {
		log.appendGap(p)
		log.append(p, p.End().Place(p.TP.Topic, a.batch))
	}
	return r
}

// open and close change nothing if the partitions are open or closed already. If the
// proposer read an older catalog than the group has seen, they are refused: the proposer
// lost leadership or lags, and reads the catalog again.
func (g *Group) open(a *Open) Result {
	r := Result{Open: a}
	if a.CatalogIndex < g.CatalogIndex {
		return Result{Verdict: Rejected, Code: CodeStaleCatalog, Message: "older than the catalog this group has seen", Open: a}
	}
	if a.Adopted != nil {
		for i := range a.Adopted.Partitions {
			if why := a.Adopted.Partitions[i].problem(); why != "" {
				return rejected(kerr.InvalidRequest.Code, "partition %d of topic %q: %s", i, a.Name, why)
			}
		}
	}
	g.CatalogIndex = a.CatalogIndex
	adoptedBefore := g.adoptedIn(a.Topic)
	for _, n := range a.Partitions {
		tp := TP{Topic: a.Topic, Partition: n}
		if g.onlyPartition != nil && *g.onlyPartition != tp {
			continue
		}
		if _, ok := g.Partitions[tp]; !ok {
			g.addPartition(openPartition(a, tp, g.Recovery))
			g.derived.changed.Note(tp)
			g.Partitions[tp].producers.protected = g.ProtectsProducers
			if log := a.Adopted.partition(n); log != nil {
				g.Partitions[tp].remember(log.Senders, a.Adopted.OwnProducers, g.ClockMs)
				g.Partitions[tp].remember(a.LastBatches[n], true, g.ClockMs)
			}
			if g.KeepsSpans {
				g.Partitions[tp].beginSpans(g.ClockMs)
			}
			r.Partitions = append(r.Partitions, tp)
		}
	}
	if len(r.Partitions) > 0 {
		g.PartitionsVersion++
	}
	old := g.Topics[a.Topic]
	a.Continues = old != nil && old.Continues || a.LastBatches != nil
	a.LastBatches = nil
	a.HasGap = old != nil && old.HasGap || a.Adopted.reservesOffsets()
	if len(r.Partitions) > 0 || old != nil {
		g.Topics[a.Topic] = a
	}
	g.derived.adopted += g.adoptedIn(a.Topic) - adoptedBefore
	return r
}

func (g *Group) close(a *Close) Result {
	r := Result{Closed: CloseResult{Close: a}}
	if a.CatalogIndex < g.CatalogIndex {
		return Result{Verdict: Rejected, Code: CodeStaleCatalog, Message: "older than the catalog this group has seen", Closed: r.Closed}
	}
	g.CatalogIndex = a.CatalogIndex
	for p := range g.PartitionsOf(a.Topic) {
		r.Partitions = append(r.Partitions, p.TP)
	}
	r.Closed.LogEnds = make(map[int32]int64, len(r.Partitions))
	for _, tp := range r.Partitions {
		r.Closed.LogEnds[tp.Partition] = g.Partitions[tp].FirstNewOffset()
		delete(g.Partitions, tp)
		delete(g.SharePartitions, tp)
		g.derived.changed.Note(tp)
	}
	g.derived.adopted -= g.adoptedIn(a.Topic)
	delete(g.derived.byTopic, a.Topic)
	delete(g.Topics, a.Topic)
	if len(r.Partitions) > 0 {
		g.PartitionsVersion++
	}
	return r
}

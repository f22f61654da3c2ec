package fsm

import (
	"lockstep/fsm/consumers"
	"lockstep/fsm/sharestate"
	"lockstep/fsm/txnids"
)

// A node holds partitions and topics twice: in Raft's state machine and in the applier's. It also holds them encoded, as
// the checkpoint and as pending checkpoints. Only Raft's state machine has consumer groups, transactional ids and
// share-partitions. These are the bytes of all copies together. TestMemoryIsWhatTheHeapHolds compares them with the heap.
const (
	// ProducerMemory is for one producer in one partition.
	ProducerMemory = 350

	partitionMemory   = 1024
	hashPointMemory   = 100
	spanMemory        = 200
	transactionMemory = 300 // in one partition
	lateStartMemory   = 64
	topicMemory       = 1024 // in the catalog, and in each Raft group
	configMemory      = 256
	ruleMemory        = 512 // an ACL, a quota, a user or a lost range
	adoptedMemory     = 300 // a partition, hash point or batch of an adoption, which is encoded as JSON
	textCopies        = 5
)

// memoryPerCommandByte is about the most that a byte of a command without records adds to the state.
const memoryPerCommandByte = 64

// Memory is what a node's heap holds for a state, in bytes.
type Memory struct {
	Producers    int
	Groups       int // consumer, share and streams groups, with their offsets and share-partitions
	Transactions int
	Topics       int // with their partitions, and the rest of the catalog
}

// Total returns the sum of the parts.
func (m Memory) Total() int { return m.Producers + m.Groups + m.Transactions + m.Topics }

// Add counts a Raft group's state. It visits every committed offset, but no producer.
func (m *Memory) Add(g *Group) {
	m.Groups += g.SharePartitions.Memory()
	for _, p := range g.Partitions {
		m.Producers += ProducerMemory * p.producers.len()
		m.Transactions += transactionMemory * len(p.transactions.byProducer)
		m.Topics += partitionMemory + textCopies*len(p.Name) + lateStartMemory*len(p.lateStarts)
		m.Topics += hashPointMemory*len(p.HashPoints) + spanMemory*len(p.Spans)
	}
	for _, o := range g.Topics {
		m.addTopic(o.Name, o.Config, o.Adopted)
	}

	if g.Catalog != nil {
		m.addCatalog(g.Catalog)
	}
}

func (m *Memory) addCatalog(c *Catalog) {
	m.Groups += c.Consumers.Memory()
	for _, part := range c.reservedParts() {
		m.Groups += textCopies * part.size()
	}
	m.Transactions += c.Transactions.Memory()

	m.Topics += ruleMemory * (len(c.Access.ACLs) + len(c.Access.Quotas) + len(c.Access.Users) + len(c.Lost))
	for _, t := range c.Topics {
		m.addTopic(t.Name, t.Config, t.Adopted)
	}
}

func (m *Memory) addTopic(name string, config map[string]string, adopted *Adopted) {
	m.Topics += topicMemory + textCopies*len(name)
	for key, value := range config {
		m.Topics += configMemory + textCopies*(len(key)+len(value))
	}
	if adopted == nil {
		return
	}

	for i := range adopted.Partitions {
		p := &adopted.Partitions[i]
		m.Topics += adoptedMemory * (1 + len(p.HashPoints) + len(p.Senders))
	}
}

// DropCoordinatorState frees what Apply ignores. A checkpoint that came from a leader's snapshot has it, and would
// pass it on to every later checkpoint.
func (g *Group) DropCoordinatorState() {
	g.SharePartitions = make(sharestate.SharePartitions)
	if c := g.Catalog; c != nil && c.FeatureLevel >= CoordinatorLevel {
		c.Consumers = consumers.New()
		c.Transactions = txnids.New()
	}
}

package fsm

import "lockstep/fsm/consumers"

// Consumer group state is in package consumers. This file fences outdated coordinators and gates features by level.

// CoordinatorLevel is the feature level from which on the catalog's leader coordinates
// consumer groups. From then on, commits and deletions have Raft's term as their epoch, and
// neither slot nor proposal number.
const CoordinatorLevel = 2

// ConsumerProtocolLevel is the feature level from which on members may use the consumer
// protocol.
const ConsumerProtocolLevel = 3

// LeaderEpochLevel is the feature level from which committed offsets keep their leader epoch. An older
// build stops at a commit that has one.
const LeaderEpochLevel = WitnessLevel

// StreamsLevel is the feature level from which there are streams groups.
const StreamsLevel = 10

// StaticStreamsLevel is the feature level from which streams groups may have static members.
const StaticStreamsLevel = 11

// DeletionsLevel is the feature level from which the catalog remembers which offsets were deleted.
const DeletionsLevel = 10

func (c *Catalog) consumersEnv(clockMs int64) consumers.Env {
	return consumers.Env{Catalog: c, ClockMs: clockMs, Generations: c.FeatureLevel >= CoordinatorLevel,
		ConsumerProtocol: c.FeatureLevel >= ConsumerProtocolLevel, LeaderEpochs: c.FeatureLevel >= LeaderEpochLevel,
		Shares: c.FeatureLevel >= ShareLevel, Streams: c.FeatureLevel >= StreamsLevel,
		Deletions: c.FeatureLevel >= DeletionsLevel, RemovedClients: c.FeatureLevel == RisingEpochsLevel, StateEpoch: c.entry.stateEpoch}
}

// applyConsumers applies the commands of consumer groups, and returns false for any other command.
// They do not change the catalog's version, because no cached view shows consumer groups.
func (c *Catalog) applyConsumers(args any, clockMs int64) (Result, bool) {
	r, ok := c.Consumers.Apply(c.consumersEnv(clockMs), args)
	if r.Code != 0 {
		return Result{Verdict: Rejected, Code: r.Code, Message: r.Message}, ok
	}
	return Result{Codes: r.Codes}, ok
}

// IsCoordinator fences a coordinator's command. It reports false if the proposer no longer coordinates the slot, or if the
// proposal is older than the last applied one: a delayed proposal must not overwrite a later, acknowledged one. It records the
// proposal number, so call it only while applying a command.
func (c *Catalog) IsCoordinator(slot int, epoch, proposalNumber int64) bool {
	if c.FeatureLevel >= CoordinatorLevel {
		return c.IsCurrentTerm(uint64(epoch))
	}
	if slot < 0 || slot >= len(c.Coordinators) {
		return false
	}
	coordinates := epoch != 0 && c.Coordinators[slot].Epoch == epoch
	if !coordinates || proposalNumber < c.counters.proposalNumbers[slot] {
		return false
	}
	c.counters.proposalNumbers[slot] = proposalNumber
	return true
}

// IsCurrentTerm says whether the catalog's leader coordinates, and the entry that is being applied has that term.
func (c *Catalog) IsCurrentTerm(term uint64) bool {
	return c.FeatureLevel >= CoordinatorLevel && term != 0 && term == c.entry.term
}

// HasPartition says whether offsets of a partition may be committed.
func (c *Catalog) HasPartition(tp TP) bool {
	return tp.Partition >= 0 && tp.Partition < c.Partitions(tp.Topic)
}

// TopicName returns the name of a topic that has committed offsets.
func (c *Catalog) TopicName(topic uint64) string { return c.Topics[topic].Name }

// Partitions returns how many partitions a topic has, 0 once it is being deleted.
func (c *Catalog) Partitions(topic uint64) int32 {
	if t := c.Topics[topic]; t != nil && t.State != TopicDeleting {
		return int32(len(t.Groups))
	}
	return 0
}

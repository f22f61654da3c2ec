package coordinator

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// Committer is a client that commits offsets.
type Committer struct {
	MemberID   string // "" for tools, and for consumers that choose their partitions themselves
	Instance   *string
	Generation int32 // negative if MemberID is ""
	Version    int16 // of OffsetCommit
	Client     Client
}

// Commit commits offsets if the committer is allowed to. It calls done with one code for
// all partitions, or with one for each.
func (c *Coordinator) Commit(by Committer, commit consumers.OffsetCommit, done func(code int16, codes []int16)) {
	commit.Epoch, commit.Member = int64(c.term), by.Generation >= 0
	c.limitToLevel(commit.Offsets)
	cmd := fsm.CommitCommand([]consumers.OffsetCommit{commit})
	if !c.fits(cmd) {
		done(kerr.InvalidCommitOffsetSize.Code, nil)
		return
	}
	c.withGroup(commit.Group, func(g *group) {
		if c.exceedsGroupLimit(g, commit.Group) || c.growsFullCatalog(commit.Group, commit.Offsets) {
			done(kerr.InvalidCommitOffsetSize.Code, nil)
			return
		}
		if m := g.olderEpoch(by); m != nil {
			topics := c.latestTopics()
			c.commitSome(g, commit, func(o *consumers.OffsetToCommit) (bool, int16) {
				if !g.epochs.hasHad(m, topics, o.TP, by.Generation) {
					return false, kerr.StaleMemberEpoch.Code
				}
				return true, codeNone
			}, done)
			return
		}
		if code := g.mayCommit(by); code != codeNone {
			done(code, nil)
			return
		}
		if g != nil && !commit.Member && c.mayBeLostPositions(by.Client, commit) {
			done(kerr.UnknownMemberID.Code, nil) // as if the group still had its members
			return
		}
		if !commit.Member {
			c.toolCommits.Add(1)
		}
		c.log.Propose(cmd, func(r fsm.Result, err error) {
			if !commit.Member {
				c.toolCommits.Add(-1)
			}
			if err != nil {
				done(kerr.NotCoordinator.Code, nil)
				return
			}
			done(r.Code, r.Codes)
		})
	}, func() { done(kerr.NotCoordinator.Code, nil) })
}

func (c *Coordinator) mayBeLostPositions(by Client, commit consumers.OffsetCommit) (lost bool) {
	c.log.Read(func(s *fsm.Group) {
		lost = s.Catalog.Consumers.Groups[commit.Group].MayBeLostPositions(by.ID, by.Host, commit.Offsets)
	})
	return lost
}

// limitToLevel clears the leader epochs until every node's build can decode them.
func (c *Coordinator) limitToLevel(offsets []consumers.OffsetToCommit) {
	if !c.settings().LeaderEpochs {
		for i := range offsets {
			offsets[i].LeaderEpoch = 0
		}
	}
}

// mayCommit decides whether a client may commit offsets. g may be nil.
func (g *group) mayCommit(by Committer) int16 {
	tool := by.Generation < 0 && by.MemberID == "" && by.Instance == nil
	switch {
	case g.isShare():
		return kerr.GroupIDNotFound.Code
	case g != nil && g.epochs.size() > 0:
		return g.epochs.mayCommit(by)
	case by.Generation < 0 && (g == nil || g.state == empty):
		return codeNone
	case g == nil && by.Version >= 9:
		return kerr.GroupIDNotFound.Code
	case g == nil:
		return kerr.IllegalGeneration.Code
	case tool:
		return kerr.UnknownMemberID.Code
	}
	m, code := g.find(by.MemberID, by.Instance)
	switch {
	case code != codeNone:
		return code
	case by.Generation != g.generation:
		return kerr.IllegalGeneration.Code
	case g.state == assigning:
		return kerr.RebalanceInProgress.Code
	}
	m.session.set(ms(m.SessionMs))
	return codeNone
}

// Delete deletes a consumer group without members, and its offsets.
func (c *Coordinator) Delete(name string, done func(code int16)) {
	c.withGroup(name, func(g *group) {
		if g != nil && g.hasMembers() {
			done(kerr.NonEmptyGroup.Code)
			return
		}
		if g == nil && c.isUnknown(name) {
			c.respondUnknown(done)
			return
		}
		cmd := fsm.Control(fsm.KindDeleteGroup, consumers.DeleteGroup{Group: []byte(name), Epoch: int64(c.term)})
		if g.isShare() { // otherwise lookUp would reload the group until the deletion commits
			c.proposeFor(g, cmd, func(fsm.Result) {
				c.forget(g)
				done(codeNone)
			}, func() { done(kerr.NotCoordinator.Code) })
			return
		}
		respond := done
		if g != nil { // a member that joins from now on joins after the deletion
			c.forget(g)
			respond = func(code int16) {
				if code == kerr.GroupIDNotFound.Code { // no member had joined, so nothing was committed
					code = codeNone
				}
				done(code)
			}
		}
		c.commitDeletion(cmd, respond)
	}, func() { done(kerr.NotCoordinator.Code) })
}

func (c *Coordinator) commitDeletion(cmd fsm.Command, done func(code int16)) {
	c.log.Propose(cmd, func(r fsm.Result, err error) {
		if err != nil {
			r.Code = kerr.NotCoordinator.Code
		}
		done(r.Code)
	})
}

// TopicOffsets names partitions of one topic.
type TopicOffsets struct {
	Topic      string
	Partitions []fsm.TP
}

// byTopicName merges the entries of each topic, and deduplicates partitions. It needs no lock.
func byTopicName(offsets []TopicOffsets) map[string][]fsm.TP {
	merged := make(map[string][]fsm.TP)
	for _, o := range offsets {
		merged[o.Topic] = append(merged[o.Topic], o.Partitions...)
	}
	for topic, partitions := range merged {
		merged[topic] = union(partitions, nil)
	}
	return merged
}

// DeleteOffsets deletes committed offsets of topics that no member subscribes to. It passes
// the topics with subscribers to done.
func (c *Coordinator) DeleteOffsets(name string, offsets []TopicOffsets, done func(code int16, subscribed map[string]bool)) {
	if name == "" {
		done(kerr.InvalidGroupID.Code, nil)
		return
	}
	topics := byTopicName(offsets)
	c.withGroup(name, func(g *group) {
		if g != nil && g.state != empty && g.protocolType != consumerProtocol {
			done(kerr.NonEmptyGroup.Code, nil)
			return
		}
		a, subscribed := c.deletionOf(g, name, topics)
		cmd := fsm.Control(fsm.KindDeleteOffsets, a)
		if !c.fits(cmd) {
			done(kerr.InvalidRequest.Code, nil)
			return
		}
		c.commitDeletion(cmd, func(code int16) { done(code, subscribed) })
	}, func() { done(kerr.NotCoordinator.Code, nil) })
}

// Expire deletes a consumer group's offsets of topics that it no longer reads, if they were
// committed before a time of the replicated clock. As in Kafka the group must be stable:
// otherwise its subscriptions are unknown. What does not fit into one entry is left for the
// next call.
func (c *Coordinator) Expire(name string, offsets []TopicOffsets, before int64) {
	topics := byTopicName(offsets)
	c.withGroup(name, func(g *group) {
		if g == nil || !g.isStable(c.latestTopics()) || !g.hasKnownSubscriptions() {
			return
		}
		a, _ := c.deletionOf(g, name, topics)
		for a.Before = before; len(a.Partitions) > 0; a.Partitions = a.Partitions[:len(a.Partitions)/2] {
			if cmd := fsm.Control(fsm.KindDeleteOffsets, a); c.fits(cmd) {
				c.commitDeletion(cmd, func(int16) {})
				return
			}
		}
	}, func() {})
}

// deletionOf builds the command for the topics that no member subscribes to. It also returns the subscribed topics.
func (c *Coordinator) deletionOf(g *group, name string, topics map[string][]fsm.TP) (consumers.DeleteOffsets, map[string]bool) {
	a := consumers.DeleteOffsets{Group: []byte(name), Epoch: int64(c.term)}
	subscribed := g.subscribedAmong(topics)
	for topic, partitions := range topics {
		if !subscribed[topic] {
			a.Partitions = append(a.Partitions, partitions...)
		}
	}
	return a, subscribed
}

// consumerProtocol is the protocol type whose metadata contain the members' subscriptions.
const consumerProtocol = "consumer"

// hasKnownSubscriptions reports whether the subscriptions of a group's members are known.
func (g *group) hasKnownSubscriptions() bool {
	return g.protocolType == consumerProtocol || g.typeName() == streamsProtocol
}

// subscribedAmong returns the topics with a subscriber, or all if a member's metadata cannot be parsed. g may be nil.
func (g *group) subscribedAmong(topics map[string][]fsm.TP) map[string]bool {
	subscribed := make(map[string]bool)
	if g == nil || !g.hasKnownSubscriptions() {
		return subscribed
	}
	note := func(names []string) {
		for _, name := range names {
			if _, asked := topics[name]; asked {
				subscribed[name] = true
			}
		}
	}
	if g.epochs != nil {
		g.epochs.kind.subscriptions(g.epochs, note)
	}
	for _, m := range g.order {
		var s kmsg.ConsumerMemberMetadata
		if err := s.ReadFrom(m.metadata(g.protocol)); err != nil {
			note(slices.Collect(maps.Keys(topics)))
			break
		}
		note(s.Topics)
	}
	return subscribed
}

// commitSome commits the offsets that accept approves. The others get the code that accept
// returns.
func (c *Coordinator) commitSome(g *group, commit consumers.OffsetCommit, accept func(*consumers.OffsetToCommit) (bool, int16), done func(code int16, codes []int16)) {
	codes := make([]int16, len(commit.Offsets))
	var offsets []consumers.OffsetToCommit
	var indexes []int // of offsets, in commit.Offsets
	for i := range commit.Offsets {
		o := &commit.Offsets[i]
		ok, code := accept(o)
		if codes[i] = code; ok {
			offsets, indexes = append(offsets, *o), append(indexes, i)
		}
	}
	if len(offsets) == 0 {
		done(codeNone, codes)
		return
	}
	commit.Offsets = offsets
	c.proposeFor(g, fsm.CommitCommand([]consumers.OffsetCommit{commit}), func(r fsm.Result) {
		for i, code := range r.Codes {
			codes[indexes[i]] = code
		}
		done(codeNone, codes)
	}, func() { done(kerr.NotCoordinator.Code, nil) })
}

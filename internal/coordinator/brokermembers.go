package coordinator

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
)

// Below fsm.CoordinatorLevel brokers manage the members, so the catalog may have a consumer
// group without its members. If these were told that they are unknown, they would drop
// their partitions at once, and records since the last commit would be processed again. So
// until the first generation they are asked to join again, as in any rebalance, and their
// commits are accepted.

// brokerMembersJoinIn is how long the first generation waits for members that a broker
// managed: two heartbeat intervals. Later ones have lost their partitions.
const brokerMembersJoinIn = 6 * time.Second

// isBrokerMember says whether an id may belong to a member that a broker managed. g may be
// nil.
func (g *group) isBrokerMember(id string) bool {
	return g != nil && g.hadBrokerMembers && id != "" && g.members[id] == nil && g.pendingIDs[id] == nil
}

// initialDelay returns the minimum length of the first join phase of a consumer group
// without members.
func (c *Coordinator) initialDelay(g *group) time.Duration {
	if g.hadBrokerMembers {
		return max(c.settings().InitialDelay, brokerMembersJoinIn)
	}
	return c.settings().InitialDelay
}

// commitForBrokerMember commits offsets of a member that a broker managed. Two such members
// may have had the same partition one after the other, so it never lowers an offset.
func (c *Coordinator) commitForBrokerMember(g *group, commit fsm.OffsetCommit, done func(code int16, codes []int16)) {
	highest := c.log.Committed(g.name)
	c.commitSome(g, commit, func(o *fsm.OffsetToCommit) (bool, int16) {
		old, ok := highest[o.TP]
		return !ok || o.Offset >= old, codeNone
	}, done)
}

// commitSome commits the offsets that accept approves. The others get the code that accept
// returns.
func (c *Coordinator) commitSome(g *group, commit fsm.OffsetCommit, accept func(*fsm.OffsetToCommit) (bool, int16), done func(code int16, codes []int16)) {
	codes := make([]int16, len(commit.Offsets))
	var offsets []fsm.OffsetToCommit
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
	c.proposeFor(g, fsm.CommitCommand([]fsm.OffsetCommit{commit}), func(r fsm.Result) {
		for i, code := range r.Codes {
			codes[indexes[i]] = code
		}
		done(codeNone, codes)
	}, func() { done(kerr.NotCoordinator.Code, nil) })
}

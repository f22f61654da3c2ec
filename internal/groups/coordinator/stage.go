package coordinator

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/fsm/txnids"
)

// Stage stores a transaction's pending offsets (TxnOffsetCommit) if the member may commit. The state machine validates the
// producer. It calls done with one code for all partitions, or with one for each.
func (c *Coordinator) Stage(by Committer, stage txnids.StageOffsets, done func(code int16, codes []int16)) {
	stage.Term = c.term
	c.limitToLevel(stage.Offsets)
	cmd := fsm.Binary(&stage)
	if !c.fits(cmd) {
		done(kerr.InvalidCommitOffsetSize.Code, nil)
		return
	}
	c.withGroup(stage.Group, func(g *group) {
		if c.CatalogFull() { // retriable: completing transactions free space
			done(kerr.CoordinatorLoadInProgress.Code, nil)
			return
		}
		if c.exceedsGroupLimit(g, stage.Group) {
			done(kerr.InvalidCommitOffsetSize.Code, nil)
			return
		}
		if code := c.mayStage(g, by, stage.Offsets); code != codeNone {
			done(code, nil)
			return
		}
		tool := int64(0)
		if by.Generation < 0 {
			tool = 1
		}
		c.toolCommits.Add(tool)
		c.log.Propose(cmd, func(r fsm.Result, err error) {
			c.toolCommits.Add(-tool)
			if err != nil || r.Transaction == nil {
				done(kerr.NotCoordinator.Code, nil)
				return
			}
			done(r.Transaction.Code, r.Transaction.Codes)
		})
	}, func() { done(kerr.NotCoordinator.Code, nil) })
}

// mayStage is mayCommit for a transaction. Older producers send no member id, and are accepted even if the group has members. A
// rebalance does not block the commit. g may be nil.
func (c *Coordinator) mayStage(g *group, by Committer, offsets []consumers.OffsetToCommit) int16 {
	switch {
	case g.isShare():
		return kerr.GroupIDNotFound.Code
	case by.Generation < 0 && (g == nil || !g.hasMembers() || by.MemberID == "" && by.Instance == nil):
		return codeNone
	case g == nil:
		return kerr.IllegalGeneration.Code
	case g.epochs.size() > 0:
		return g.epochs.mayStage(c.latestTopics(), by, offsets)
	}
	if _, code := g.find(by.MemberID, by.Instance); code != codeNone {
		return code
	}
	if by.Generation != g.generation {
		return kerr.IllegalGeneration.Code
	}
	return codeNone
}

// mayStage accepts an older epoch if the member has owned all the partitions since. It returns ILLEGAL_GENERATION because
// producers do not know STALE_MEMBER_EPOCH.
func (g *modernGroup) mayStage(t *Topics, by Committer, offsets []consumers.OffsetToCommit) int16 {
	m := g.members[by.MemberID]
	switch {
	case m == nil:
		return kerr.UnknownMemberID.Code
	case by.Generation == m.Epoch:
		return codeNone
	case by.Generation > m.Epoch || by.Generation < 0:
		return kerr.IllegalGeneration.Code
	}
	for i := range offsets {
		if !g.hasHad(m, t, offsets[i].TP, by.Generation) {
			return kerr.IllegalGeneration.Code
		}
	}
	return codeNone
}

package controller

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/sys/quorum"
)

// The cluster starts to require an authorizer automatically, once most brokers have one. Only an operator can lift the
// requirement.

// reviewAuthorizer updates the catalog's authorizer state to reflect which brokers have an authorizer. Only the catalog's leader
// calls it.
func (c *Controller) reviewAuthorizer(ctx context.Context) {
	from := c.node.Authorizer()
	to := c.nextAuthorizer(from, c.view.Known())
	if to == from {
		return
	}

	if err := c.submit(ctx, fsm.KindSetAuthorizer, fsm.SetAuthorizer{From: from, To: to}); err != nil {
		c.log.Debug("cannot record the brokers' authorizer yet", "error", err)
		return
	}
	c.log.Info("recorded whether brokers need an authorizer", "authorizer", cmp.Or(string(to), "none"))
}

func (c *Controller) nextAuthorizer(now fsm.Authorizer, known map[int32]*announce.Announcement) fsm.Authorizer {
	brokers := announce.CompareAuthorizers(c.node, known)
	with := len(brokers.With)
	without := len(brokers.Without)
	all := with + without + len(brokers.Unknown)

	switch {
	case all == 0:
	case now == fsm.AuthorizerRemoving && without == all:
		return fsm.AuthorizerNone
	case now != fsm.AuthorizerRemoving && with == all:
		return fsm.AuthorizerRequired
	case now == fsm.AuthorizerNone && with >= quorum.Majority(all) && c.canLeadAll(brokers.With, known):
		return fsm.AuthorizerRequired
	}
	return now
}

// canLeadAll reports whether each Raft group has a voter among ids that could serve all of its partitions now.
func (c *Controller) canLeadAll(ids []int32, known map[int32]*announce.Announcement) bool {
	for _, g := range c.node.Groups() {
		leader, report := announce.AnnouncedLeader(g.ID, known)
		canLead := func(id int32) bool {
			r := known[id].Replica(g.ID)
			fit := known[id].Fitness().Is(fitness.Serves) && report.Servers[id] && r.Offline == 0
			return fit && (id == leader || r.CaughtUp(report.AppliedIndex))
		}
		if report == nil || !slices.ContainsFunc(ids, canLead) {
			return false
		}
	}
	return true
}

// ChangeAuthorizer lets the brokers differ until all have an authorizer (fsm.AuthorizerAdding), or none has
// (fsm.AuthorizerRemoving). It is safe for concurrent use, on any node.
func (c *Controller) ChangeAuthorizer(ctx context.Context, to fsm.Authorizer) (warnings []string, err error) {
	ctx, cancel := c.withTimeout(ctx, requestTimeout)
	defer cancel()
	if err := c.requests.CatalogCurrent(ctx); err != nil {
		return nil, fmt.Errorf("this needs a majority of the nodes: %w", err)
	}

	from := c.node.Authorizer()
	if from == fsm.AuthorizerRequired && to == fsm.AuthorizerAdding { // such a request must never relax the requirement
		return []string{"the cluster requires an authorizer already: a node whose broker has none serves no client"}, nil
	}
	return nil, c.proposeRequest(ctx, fsm.KindSetAuthorizer, fsm.SetAuthorizer{From: from, To: to})
}

package adopt

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/replica/foreigntopics"
)

// readCopies reserves a topic id, and compares the brokers' copies. It retries if an earlier cluster wrote them under that id. The ids
// rise, so it retries at most once for each earlier cluster.
func (a *Adopter) readCopies(ctx context.Context, p *adoptPlan) (topic uint64, err error) {
	for again := false; ; again = true {
		r, err := a.requests.Submit(ctx, fsm.CatalogGroup, fsm.KindReserveTopic, a.reservation(p, again))
		if err != nil {
			return 0, err
		}
		if err := a.compareCopies(ctx, p, r.Topic); err != nil {
			return 0, err
		}
		if !slices.ContainsFunc(slices.Collect(maps.Values(p.same)), func(s *foreigntopics.Content) bool { return s.IDTaken }) {
			return r.Topic, nil
		}
	}
}

// withOpen returns the source nodes whose copy has an open transaction.
func (p *adoptPlan) withOpen() (nodes []int32) {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.same)), func(id int32) bool { return p.same[id].Open == "" })
}

// refuseOpen refuses a topic with an open transaction: no coordinator of the cluster would ever end it.
func (p *adoptPlan) refuseOpen() error {
	nodes := p.withOpen()
	if len(nodes) == 0 {
		return nil
	}
	if p.same[nodes[0]].OnlyCommitted {
		return fmt.Errorf("%w: on the broker of node %d %s; `lockstep adopt %s --abort-open` finishes it",
			ErrNotAdoptable, nodes[0], p.same[nodes[0]].Open, p.request.Topic)
	}
	return fmt.Errorf("%w: on the broker of node %d %s; let its producer end it, or abort it with `lockstep adopt %s --abort-open`",
		ErrNotAdoptable, nodes[0], p.same[nodes[0]].Open, p.request.Topic)
}

// abortOpen ends the open transactions on the source brokers, and reads the copies again. It is called when nothing
// else stands in the way of the adoption.
func (a *Adopter) abortOpen(ctx context.Context, p *adoptPlan, topic uint64) error {
	nodes := p.withOpen()
	var aborted []string
	var abortedOn []int32
	for _, id := range nodes {
		if !p.same[id].OnlyCommitted {
			abortedOn = append(abortedOn, id)
			aborted = append(aborted, fmt.Sprintf("on the broker of node %d %s", id, p.same[id].Open))
		}
	}

	a.log.Warn("ending the open transactions of a topic that brokers hold", "topic", p.request.Topic, "nodes", nodes)
	if err := a.compareCopies(ctx, p, topic, nodes...); err != nil {
		return err
	}
	p.discard = nil
	p.result = AdoptResult{AbortedOn: abortedOn, Aborted: aborted}
	return p.decide(a.node.WithBroker(a.node.Catalog().Voters()))
}

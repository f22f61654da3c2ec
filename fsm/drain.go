package fsm

import "github.com/twmb/franz-go/pkg/kerr"

// DrainNode moves leadership off a member, or allows it again. The node keeps its vote and replicas. It needs MajorityLevel.
type DrainNode struct {
	ID      int32 `json:"id"`
	Drained bool  `json:"drained"`
}

func (c *Catalog) drainNode(a *DrainNode) (Result, bool) {
	n := c.Nodes[a.ID]
	switch {
	case c.FeatureLevel < MajorityLevel:
		return rejected(kerr.InvalidRequest.Code, "draining needs feature level %d, and the cluster has %d", MajorityLevel, c.FeatureLevel), false
	case n == nil || n.State == NodeAwaited || n.State == NodeGone:
		return rejected(kerr.InvalidRequest.Code, "node %d is not in the cluster, or has never been up: see lockstep members list", a.ID), false
	case n.Drained == a.Drained:
		return Result{}, false
	case n.Witness:
		return rejected(kerr.InvalidRequest.Code, "node %d is the witness, which serves no client: stop it without draining it", a.ID), false
	case a.Drained && !c.hasOtherMember(a.ID, func(o *CatalogNode) bool { return !o.Witness && !o.Drained }):
		return rejected(kerr.InvalidRequest.Code, "node %d is the last member that may lead: undrain or add another node first", a.ID), false
	}
	next := *n
	next.Drained = a.Drained
	c.setNode(next)
	return Result{}, true
}

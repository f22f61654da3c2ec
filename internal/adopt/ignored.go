package adopt

import (
	"fmt"

	"lockstep/fsm"
)

// unattended reports whether nobody reads the request's result.
func (r AdoptRequest) unattended() bool { return r.automatic || r.prescan != nil }

// asksForIgnored reports whether an adoption looks for configs that the cluster will not obey. That takes several requests, and
// clients may be waiting, so an unattended one does it only for the cluster's first topic.
func (a *Adopter) asksForIgnored(o AdoptRequest) (asks bool) {
	a.node.Catalog().Read(func(g *fsm.Group) { asks = !o.unattended() || len(g.Catalog.Topics) == 0 })
	return asks
}

// reportIgnored puts those configs into the result, and into the log if nobody reads that.
func (a *Adopter) reportIgnored(p *adoptPlan) {
	for _, line := range p.scan.Ignored {
		p.result.Ignored = append(p.result.Ignored, fmt.Sprintf("node %d: %s", p.source, line))
		if p.request.unattended() {
			a.log.Warn("the cluster differs from the broker that it adopts", "from", p.source, "detail", line)
		}
	}
}

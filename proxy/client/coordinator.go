package client

import (
	"context"
	"time"

	"lockstep/proxy"
)

// ElectionWait is longer than an election takes, and shorter than clients' timeouts.
const ElectionWait = 1500 * time.Millisecond

// CoordinatorView returns the View by which a request to the coordinator is judged. While the catalog has
// no leader, or this node leads it and is not ready yet, it waits a moment. Other nodes may name this one
// before its own View does, and after an error clients pause for long, or give up.
func (r *Request) CoordinatorView() *proxy.View {
	settled := func(v *proxy.View) bool {
		return v.Contact != proxy.InTouch || v.Coordinator == v.Self && v.CatalogReady
	}
	if v := r.Cluster.View(); v.Contact != proxy.InTouch || settled(v) && r.Cluster.Coordinator() != nil {
		return v
	}
	ctx, cancel := context.WithTimeout(r.Context, ElectionWait)
	defer cancel()
	if r.Cluster.AwaitCoordinator(ctx) {
		deadline, _ := ctx.Deadline()
		r.AwaitView(time.Until(deadline), func(v *proxy.View) bool { return settled(v) || r.Cluster.Coordinator() == nil })
	}
	return r.Cluster.View()
}

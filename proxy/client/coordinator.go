package client

import (
	"context"
	"time"

	"lockstep/proxy"
)

// ElectionWait is longer than an election takes, and shorter than clients' timeouts.
const ElectionWait = 1500 * time.Millisecond

// CoordinatorView returns the View against which a request to the coordinator is checked. While the catalog has no
// leader, or this node leads it and is not ready yet, it waits a moment. Other nodes may name this one before its own
// View does, and after an error clients pause for long, or give up.
func (r *Request) CoordinatorView() *proxy.View {
	ready := func(v *proxy.View) bool {
		return v.Contact != proxy.InTouch || v.Coordinator == v.Self && v.CatalogReady
	}
	if v := r.Cluster.View(); v.Contact != proxy.InTouch || ready(v) && r.Cluster.Coordinator() != nil {
		return v
	}
	ctx, cancel := context.WithTimeout(r.Context, ElectionWait)
	defer cancel()
	if r.Cluster.AwaitCoordinator(ctx) {
		deadline, _ := ctx.Deadline()
		r.AwaitView(time.Until(deadline), func(v *proxy.View) bool { return ready(v) || r.Cluster.Coordinator() == nil })
	}
	return r.Cluster.View()
}

package client

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/proxy"
)

// ElectionWait is longer than an election takes, and shorter than clients' timeouts.
const ElectionWait = 1500 * time.Millisecond

// CoordinatorView returns the View against which a coordinator request is checked. The coordinator is the leader of the
// catalog, so this waits briefly during an election, or while this node leads but is not ready. Other nodes may already direct
// clients here, and after an error clients back off for long or give up.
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

// CoordinatorCode returns 0 if this node is the coordinator in v, or else the error after which clients look for it again.
func (r *Request) CoordinatorCode(v *proxy.View) int16 {
	switch {
	case v.Coordinator == -1, !v.CatalogReady:
		return kerr.CoordinatorNotAvailable.Code
	case v.Coordinator != v.Self, r.MustMove:
		return kerr.NotCoordinator.Code
	}
	return 0
}

// MissingPartition is a coordinator's error for a partition that the View does not have.
func MissingPartition(v *proxy.View, topic string) int16 {
	if v.MayLack(topic) {
		return kerr.CoordinatorNotAvailable.Code
	}
	return kerr.UnknownTopicOrPartition.Code
}

package requests

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/proxy"
)

var errBelowMinLevel = proxy.Errorf(kerr.NotController, "this node's catalog has not reached feature level %d yet: see lockstep status", fsm.MinServingLevel)

// awaitMinLevel waits until the local catalog has reached fsm.MinServingLevel. Submit and CatalogCurrent call it, so their callers
// may use every feature up to that level without a check.
func (rq *Requests) awaitMinLevel(ctx context.Context) error {
	if rq.hasMinLevel() {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	if rq.awaitView(ctx, func(*clientview.Published) bool { return rq.hasMinLevel() }) != nil {
		return errBelowMinLevel
	}
	return nil
}

// hasMinLevel reports whether the local catalog has reached fsm.MinServingLevel. It remembers a yes, because the level never
// decreases.
func (rq *Requests) hasMinLevel() bool {
	if !rq.minLevelSeen.Load() && rq.node.FeatureLevel() >= fsm.MinServingLevel {
		rq.minLevelSeen.Store(true)
	}
	return rq.minLevelSeen.Load()
}

package requests

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/proxy"
)

var errBelowMinLevel = proxy.Errorf(kerr.NotController, "this node's catalog has not reached feature level %d yet: see lockstep status", fsm.MinServingLevel)

// awaitMinLevel waits until the local catalog has reached fsm.MinServingLevel. Submit and CatalogCurrent call it, so their callers
// may use every feature up to that level without a check.
func (rq *Requests) awaitMinLevel(ctx context.Context) error {
	if rq.hasLevel(fsm.MinServingLevel) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	if rq.awaitView(ctx, func(s *monitor.Published) bool { return s.View.FeatureLevel >= fsm.MinServingLevel }) != nil {
		return errBelowMinLevel
	}
	return nil
}

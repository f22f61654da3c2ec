package requests

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/proxy"
)

// ReassignTopic implements proxy.Cluster.
func (rq *Requests) ReassignTopic(ctx context.Context, topic *proxy.Topic, factor int32) error {
	if _, err := rq.Submit(ctx, fsm.CatalogGroup, fsm.KindReassignTopic, fsm.ReassignTopic{Topic: topic.ID, Factor: factor}); err != nil {
		return err
	}

	if rq.UpToDate(ctx) != nil {
		return proxy.Errorf(kerr.RequestTimedOut, "the change was made, but this node does not show it yet")
	}
	return nil
}

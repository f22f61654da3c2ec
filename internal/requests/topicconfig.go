package requests

import (
	"context"
	"errors"
	"maps"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/proxy"
)

// AlterTopicConfig implements proxy.Cluster. If the settings were changed meanwhile, it applies
// the change to the new ones.
func (rq *Requests) AlterTopicConfig(ctx context.Context, name string, change func(map[string]string) (map[string]string, error)) error {
	// A stale catalog could already show the requested settings, although another node has changed them since.
	if err := rq.CatalogCurrent(ctx); err != nil {
		return &proxy.KafkaError{Code: kerr.NotController.Code, Message: err.Error()}
	}
	for {
		_, news := rq.node.Catalog().CatalogChanged().Changed()
		t := rq.node.TopicNamed(name)
		if t == nil {
			return &proxy.KafkaError{Code: kerr.UnknownTopicOrPartition.Code, Message: "no such topic"}
		}
		config := make(map[string]string, len(t.Config))
		maps.Copy(config, t.Config)
		config, err := change(config)
		if err != nil {
			return err
		}
		if maps.Equal(config, t.Config) {
			return rq.awaitConfigured(ctx, t.ID, t.Revision)
		}
		_, err = rq.Submit(ctx, fsm.CatalogGroup, fsm.KindAlterTopicConfig,
			fsm.AlterTopicConfig{Topic: t.ID, Revision: t.Revision, Config: config})
		var ke *proxy.KafkaError
		switch {
		case err == nil:
			return rq.awaitConfigured(ctx, t.ID, t.Revision+1)
		case !errors.As(err, &ke) || ke.Code != fsm.CodeStaleRevision:
			return err
		}
		select {
		case <-news: // this node's catalog did not have the other change yet
		case <-ctx.Done():
			return &proxy.KafkaError{Code: kerr.RequestTimedOut.Code, Message: "other clients keep changing the topic's settings"}
		case <-rq.ctx.Done():
			return errClosing
		}
	}
}

// awaitConfigured waits until the topic's Raft groups and the metadata that clients see have the given config revision.
func (rq *Requests) awaitConfigured(ctx context.Context, id, revision uint64) error {
	// The first version in which the revision was seen is enough. The view may never catch up with a catalog that keeps changing.
	var version uint64
	return rq.awaitTopic(ctx, id, func(s *clientview.Published) bool {
		rq.node.Catalog().Read(func(g *fsm.Group) {
			if t := g.Catalog.Topics[id]; version == 0 && t != nil && t.Configured >= revision {
				version = g.Catalog.Version
			}
		})
		return version != 0 && s.CatalogVersion() >= version
	})
}

package requests

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/raft/proposer"
	"lockstep/proxy"
)

// Submit proposes a command to a group's leader. It turns refusals into errors that Kafka
// clients understand.
func (rq *Requests) Submit(ctx context.Context, group uint32, kind fsm.Kind, body any) (fsm.Result, error) {
	if kind != fsm.KindRaiseFeatureLevel {
		if err := rq.awaitMinLevel(ctx); err != nil {
			return fsm.Result{}, err
		}
	}
	r, err := rq.node.Submit(ctx, group, fsm.Control(kind, body))
	switch {
	case errors.Is(err, proposer.ErrNotLeader):
		return r, &proxy.KafkaError{Code: kerr.NotController.Code, Message: "the catalog has no leader that can be reached"}
	case errors.Is(err, proposer.ErrStopped):
		return r, errClosing
	case err != nil:
		return r, &proxy.KafkaError{Code: kerr.RequestTimedOut.Code, Message: "it is not known whether the change was made"}
	case r.Verdict == fsm.Rejected:
		return r, &proxy.KafkaError{Code: r.Code, Message: r.Message}
	}
	return r, nil
}

// awaitView waits until ok accepts the published view.
func (rq *Requests) awaitView(ctx context.Context, ok func(*clientview.Published) bool) error {
	for {
		s, changed := rq.view.Published()
		if ok(s) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return &proxy.KafkaError{Code: kerr.RequestTimedOut.Code, Message: "the change was accepted but is not done in time"}
		case <-rq.ctx.Done():
			return errClosing
		}
	}
}

// UpToDate implements proxy.Cluster.
func (rq *Requests) UpToDate(ctx context.Context) error {
	if err := rq.CatalogCurrent(ctx); err != nil {
		return err
	}
	var version uint64
	rq.node.Catalog().Read(func(g *fsm.Group) { version = g.Catalog.Version })
	return rq.awaitView(ctx, func(s *clientview.Published) bool { return s.CatalogVersion() >= version })
}

// awaitTopic waits until ok accepts the published view, or the topic is deleted. The view may predate the topic, so a topic
// counts as deleted only if the local catalog had it and then dropped it.
func (rq *Requests) awaitTopic(ctx context.Context, id uint64, ok func(*clientview.Published) bool) error {
	seen := false
	gone := false
	err := rq.awaitView(ctx, func(s *clientview.Published) bool {
		rq.node.Catalog().Read(func(g *fsm.Group) {
			t := g.Catalog.Topics[id]
			seen = seen || t != nil
			gone = seen && (t == nil || t.State == fsm.TopicDeleting)
		})
		return gone || ok(s)
	})
	if err == nil && gone {
		return &proxy.KafkaError{Code: kerr.UnknownTopicOrPartition.Code, Message: "the topic was deleted meanwhile"}
	}
	return err
}

var errCatalogFull = proxy.Errorf(kerr.PolicyViolation, "the cluster has no room for more partitions: delete unused topics and groups; lockstep status has the sizes")

// CreateTopic implements proxy.Cluster.
func (rq *Requests) CreateTopic(ctx context.Context, spec proxy.TopicSpec) error {
	if rq.cfg.GroupSettings().CatalogFull {
		return errCatalogFull
	}
	if err := rq.validateWithBrokers(ctx, spec); err != nil {
		return err
	}
	t := fsm.CreateTopic{Name: spec.Name, Partitions: spec.Partitions, Replicas: spec.Replicas, Groups: rq.cfg.Groups, Config: spec.Config}
	r, err := rq.Submit(ctx, fsm.CatalogGroup, fsm.KindCreateTopic, t)
	if err != nil {
		return err
	}
	return rq.awaitCreated(ctx, r.Topic, spec)
}

// DeleteTopic implements proxy.Cluster.
func (rq *Requests) DeleteTopic(ctx context.Context, topic *proxy.Topic) error {
	id := topic.ID
	name := topic.Name
	if err := rq.submitDeletion(ctx, id, func() error { return nil }); err != nil {
		return err
	}
	for {
		// The view hides the topic before its name can be reused, so wait for the catalog first.
		_, changed := rq.node.Catalog().CatalogChanged().Changed()
		if rq.topicID(name) != id {
			return rq.awaitView(ctx, func(s *clientview.Published) bool { return s.Topic(id, name) == nil })
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return &proxy.KafkaError{Code: kerr.RequestTimedOut.Code, Message: "the topic is being deleted"}
		case <-rq.ctx.Done():
			return errClosing
		}
	}
}

// maxGroupVisits bounds the work of the deletions that this node proposes at once. Each deletion visits every consumer group, and
// the catalog applies no commit of offsets meanwhile.
const maxGroupVisits = 200_000

// submitDeletion proposes the command that deletes a topic, unless objection fails. It calls objection after it has waited for
// other deletions, so that the answer is still true.
func (rq *Requests) submitDeletion(ctx context.Context, id uint64, objection func() error) error {
	var visits int64
	rq.node.Catalog().Read(func(g *fsm.Group) { visits = min(int64(len(g.Catalog.Consumers.Groups)), maxGroupVisits) })
	if err := rq.groupVisits.Acquire(ctx, visits); err != nil {
		return proxy.Errorf(kerr.RequestTimedOut, "the topic was not deleted, because other deletions took too long: try again")
	}
	defer rq.groupVisits.Release(visits)

	if err := objection(); err != nil {
		return err
	}
	published, _ := rq.view.Published()
	_, err := rq.Submit(ctx, fsm.CatalogGroup, fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: id, Term: published.HighestTerm()})
	return err
}

// topicID returns the id of the topic with that name in the catalog, 0 if there is none.
func (rq *Requests) topicID(name string) uint64 {
	var id uint64
	rq.node.Catalog().Read(func(g *fsm.Group) {
		if t := g.Catalog.TopicByName(name); t != nil {
			id = t.ID
		}
	})
	return id
}

// CreatePartitions implements proxy.Cluster.
func (rq *Requests) CreatePartitions(ctx context.Context, name string, total int32) error {
	if rq.cfg.GroupSettings().CatalogFull {
		return errCatalogFull
	}
	id := rq.topicID(name)
	if id == 0 {
		return &proxy.KafkaError{Code: kerr.UnknownTopicOrPartition.Code, Message: "no such topic"}
	}
	_, err := rq.Submit(ctx, fsm.CatalogGroup, fsm.KindCreatePartitions,
		fsm.CreatePartitions{Topic: id, Total: total, Groups: rq.cfg.Groups})
	if err != nil {
		return err
	}
	return rq.AwaitPartitions(ctx, id, name, int(total))
}

// AwaitPartitions waits until clients see that many partitions of a topic.
func (rq *Requests) AwaitPartitions(ctx context.Context, id uint64, name string, total int) error {
	return rq.awaitTopic(ctx, id, func(s *clientview.Published) bool {
		t := s.Topic(id, name)
		return t != nil && len(t.Partitions) >= total
	})
}

// TopicHere implements proxy.Cluster. The broker creates all partitions at once, so waiting for partition 0 is enough.
func (rq *Requests) TopicHere(ctx context.Context, topic *proxy.Topic) {
	rq.awaitOpened(ctx, fsm.TP{Topic: topic.ID})
	here := make(chan struct{})
	rq.applier.WhenVisible(fsm.TP{Topic: topic.ID}, 0, func(error) { close(here) })
	select {
	case <-here:
	case <-ctx.Done():
	case <-rq.ctx.Done():
	}
}

// awaitOpened waits until this node has applied the partition's creation in its Raft group, if the node is a voter there. A
// follower may see the topic in the catalog first.
func (rq *Requests) awaitOpened(ctx context.Context, tp fsm.TP) {
	g := rq.view.GroupOf(tp.Topic, tp.Partition)
	for g != nil && slices.Contains(g.Voters(), rq.cfg.Self) {
		applied := g.Log().Applied().Get()
		opened := false
		g.Read(func(s *fsm.Group) { opened = s.Partitions[tp] != nil })
		if opened {
			return
		}
		if _, err := g.Log().Applied().Wait(ctx, applied+1); err != nil {
			return
		}
	}
}

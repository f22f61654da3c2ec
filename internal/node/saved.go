package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/logrescue"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/saved"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
	"lockstep/proxy/topicsettings"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// The times for one batch of saved records: one attempt, the pause before the next, and all of them.
const (
	savedAttempt = 10 * time.Second
	savedPause   = 200 * time.Millisecond
	savedTimeout = time.Minute
)

// savedRecords connects the records that rebuilds have saved with the cluster. It implements admin.Saved.
type savedRecords struct {
	*saved.Store
	n       *Node
	rescuer *logrescue.Rescuer
}

func (n *Node) newSavedRecords() savedRecords {
	store := n.replicas.saved
	produceSavedCall.Handle(n.raft, savedProducer{n}.produceHere)
	rescuer := &logrescue.Rescuer{Self: n.cfg.Node.ID, Local: logrescue.Serve(n.raft).WithSpool(n.applier.Replicas().Spooled), Monitor: n.parts.Monitor,
		Views: n.parts.Publisher, Store: store}
	return savedRecords{store, n, rescuer}
}

// SaveLosses implements admin.Saved.
func (s savedRecords) SaveLosses(ctx context.Context, losses []announce.LastReplica) (logrescue.Report, error) {
	return s.rescuer.Save(ctx, losses)
}

// countWaiting counts the records of the topics whose rebuild is held up, by whatever reason, until ctx ends.
func (s savedRecords) countWaiting(ctx context.Context) {
	damaged := func() map[uint64]bool {
		waits := make(map[uint64]bool)
		for _, r := range s.n.parts.Controller.Rebuilds() {
			if r.Stage != announce.StageCopying {
				waits[r.TopicID] = r.Reason != ""
			}
		}
		return waits
	}
	s.CountWaiting(ctx, damaged, s.n.replicas.rebuilder.TopicToSearch)
}

func (s savedRecords) announce(a *announce.Announcement) {
	a.Recovery.Saved, a.Recovery.Unsaved = s.Records()
}

func (n *Node) savedFindings() []finding.Finding { return n.safe.saved.Findings() }

// Produce implements admin.Saved.
func (s savedRecords) Produce(ctx context.Context, topic, to string, overwrite bool) (saved.Result, error) {
	if !overwrite {
		if err := s.refuseCompacted(ctx, to); err != nil {
			return saved.Result{}, err
		}
	}

	// The next attempt of the rebuild could save the same records again.
	if slices.ContainsFunc(s.n.applier.Replicas().Damaged(), func(d apply.Damage) bool { return d.Name == topic }) {
		return saved.Result{}, fmt.Errorf("topic %s is still quarantined on this node: let its rebuild end first, which lockstep status shows", topic)
	}

	if err := s.Prune(ctx, s.n.replicas.rebuilder.TopicToSearch)[topic]; err != nil && to == topic {
		return saved.Result{}, fmt.Errorf("it is not known yet which saved records topic %s has lost: %w; "+
			"wait for that, or name another topic with --to", topic, err)
	}
	return s.Store.Produce(ctx, savedProducer{s.n}, topic, to)
}

// refuseCompacted returns nil only for a topic that is known to keep all records of a key.
func (s savedRecords) refuseCompacted(ctx context.Context, name string) error {
	t, err := savedProducer{s.n}.topic(ctx, name)
	if err != nil {
		return err
	}

	settings := topicsettings.Effective{Brokers: brokerSettings{defaults: s.n.topics}}
	switch {
	case settings.Compacts(t), s.n.applier.Replicas().Gaps(fsm.TP{Topic: t.ID}).Anywhere:
		return saved.RefuseCompacted(name)
	case !settings.DefaultsKnown() && t.Config[kafkaconfig.CleanupPolicy] == "":
		return fmt.Errorf("it is not known whether topic %s is compacted: start this node's broker, or set the topic's cleanup.policy", name)
	}
	return nil
}

// savedProducer implements saved.Cluster.
type savedProducer struct{ n *Node }

// savedBatch is the request of transport.MethodProduceSaved.
type savedBatch struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Batch     []byte `json:"batch"`
}

// savedOutcome is its response.
type savedOutcome struct {
	Code    int16  `json:"code"`
	Message string `json:"message"`
}

func (p savedProducer) ProducerID(ctx context.Context) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, savedAttempt)
	defer cancel()
	return p.n.parts.Requests.ProducerID(ctx)
}

func (p savedProducer) Partitions(ctx context.Context, name string) (int32, error) {
	t, err := p.topic(ctx, name)
	if err != nil {
		return 0, err
	}
	return int32(len(t.Partitions)), nil
}

// topic returns a topic that takes records, with all changes that were acknowledged before the call.
func (p savedProducer) topic(ctx context.Context, name string) (*proxy.Topic, error) {
	ctx, cancel := context.WithTimeout(ctx, savedAttempt)
	defer cancel()
	if err := p.n.parts.Requests.UpToDate(ctx); err != nil {
		return nil, err
	}

	t := p.n.parts.Publisher.View().Topics.Named(name)
	if t == nil || len(t.Partitions) == 0 || name == proxy.OffsetsTopic {
		return nil, fmt.Errorf("the cluster has no topic %q: create it first", name)
	}
	return t, nil
}

// Produce retries as a Kafka client does.
func (p savedProducer) Produce(ctx context.Context, topic string, partition int32, batch []byte) error {
	ctx, cancel := context.WithTimeout(ctx, savedTimeout)
	defer cancel()

	for {
		got, err := p.produceAtLeader(ctx, savedBatch{topic, partition, batch})
		if err == nil && got.Code == 0 {
			return nil
		}
		if err == nil {
			code := kerr.TypedErrorForCode(got.Code)
			if !code.Retriable || got.Code == kerr.CorruptMessage.Code {
				return fmt.Errorf("%w %s", code, got.Message)
			}
			err = fmt.Errorf("%s %s", code.Message, got.Message)
		}

		if !watch.Pause(ctx, savedPause) {
			return fmt.Errorf("a batch for %s/%d was not acknowledged: %w", topic, partition, err)
		}
	}
}

func (p savedProducer) produceAtLeader(ctx context.Context, b savedBatch) (savedOutcome, error) {
	t := p.n.parts.Publisher.View().Topics.Named(b.Topic)
	if t == nil || !t.Has(b.Partition) {
		return savedOutcome{kerr.InvalidTopicException.Code, "It was deleted."}, nil
	}

	leader := t.Partitions[b.Partition].Leader
	if leader < 0 || leader == p.n.cfg.Node.ID {
		return p.produceHere(ctx, b)
	}

	ctx, cancel := transport.WithIdleTimeout(ctx, savedAttempt)
	defer cancel()
	got, err := produceSavedCall.Ask(ctx, p.n.raft, leader, b)
	if err != nil {
		return got, fmt.Errorf("ask its leader, node %d (if a record is above 17 MiB, "+
			"let this node lead with lockstep transfer): %w", leader, err)
	}
	return got, nil
}

var produceSavedCall = peercall.NewMethod[savedBatch, savedOutcome](transport.MethodProduceSaved, "a batch of saved records")

func (p savedProducer) produceHere(_ context.Context, b savedBatch) (savedOutcome, error) {
	r := p.n.proxy.Produce(b.Topic, b.Partition, b.Batch, time.Now().Add(savedAttempt))
	return savedOutcome{r.Code, r.Message}, nil
}

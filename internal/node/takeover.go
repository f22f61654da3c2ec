package node

import (
	"context"
	"errors"

	"lockstep/configs"
	"lockstep/internal/adopt"
	"lockstep/internal/adopt/ignored"
	"lockstep/internal/node/parts"
	"lockstep/internal/node/prescanfile"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/sys/finding"
)

// scanReaders is how many logs are read concurrently to adopt a broker's existing topics.
const scanReaders = 4

// scannedBroker reads whole logs over separate connections, so that scans do not delay appends.
type scannedBroker struct{ *localBroker }

func (b scannedBroker) Batches(ctx context.Context, topic string, partition int32, from, to int64, fn func([]byte) error) error {
	return b.scans.Batches(ctx, topic, partition, from, to, fn)
}

func (n *Node) connectParts(cfg parts.Config) {
	prescan := foreigntopics.NewPrescan(n.broker.space)
	own := foreigntopics.New(n.cfg.Node.ID, n.replicas.topics, scannedBroker{n.broker}).Continuing(prescan)
	cfg.Adopter.TakeOver = n.takeOver(own, prescan)
	cfg.Adopter.HandBackSettings = n.handBackSettings
	cfg.Adopter.Tables = n.broker.Admin
	cfg.Adopter.Defaults = keptNode{n}.Defaults
	cfg.Adopter.NeedsLogDir = func() (int, int) { return n.replicas.topics.WithFillers(), n.replicas.segments.LoadedFolders() }
	cfg.Adopter.Ignored = func(ctx context.Context, topic string) []string { return ignored.Lines(ctx, n.broker.Admin, topic) }
	// The proxy is created after the monitor.
	cfg.Monitor.Findings = append(cfg.Monitor.Findings, func() []finding.Finding { return n.proxy.LimitsReached() })
	n.parts = parts.Connect(cfg, n.raft, n.replicasForParts(), own)
	n.topics.SetCatalog(catalogDefaults{n})
}

// handBackSettings undoes what nodes have set on the broker's topics, and what earlier releases set on the broker.
func (n *Node) handBackSettings(ctx context.Context) (busy []string, err error) {
	busy, err = n.replicas.topics.HandBack(ctx, n.broker, n.applier.Replicas().Idle)
	return busy, errors.Join(err, n.broker.RestoreProducerExpiry(ctx))
}

// takeOver configures the automatic adoption of the broker's topics, offsets and ACLs. It is nil unless topics.adopt is all.
func (n *Node) takeOver(own *foreigntopics.Scanner, prescan *foreigntopics.Prescan) *adopt.TakeOver {
	if n.cfg.Topics.Adopt != configs.AdoptAll {
		return nil
	}
	return &adopt.TakeOver{Founder: n.cfg.FoundsAlone(), Broker: foreigntopics.CoordinatorReader{Scanner: own, Coordinators: n.broker, Log: n.log},
		Prescan: prescan, PrescanFile: prescanfile.Of(n.cfg),
		Access: func(ctx context.Context) error { return n.access.Adopt(ctx, n.parts.Requests) }, MaxIDs: n.cfg.Transactions.MaxIDs}
}

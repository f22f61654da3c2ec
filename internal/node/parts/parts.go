// Package parts wires together the components that make a node a member of its cluster.
package parts

import (
	"context"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/adopt"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/controller"
	"lockstep/internal/cluster/divergence"
	"lockstep/internal/cluster/lasthour"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/cluster/statesize"
	"lockstep/internal/cluster/status"
	"lockstep/internal/groups/coordinator"
	"lockstep/internal/groups/sharepartition"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/requests"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/lifecycle"
	"lockstep/internal/transactions"
)

// Parts are a node's parts, connected. Tests connect them to a fake applier.
type Parts struct {
	*monitor.Monitor       // tracks the other nodes
	*clientview.Publisher  // builds what clients see
	*requests.Requests     // executes clients' requests
	*controller.Controller // reconciles the cluster with the catalog
	*adopt.Adopter         // takes over topics from before Lockstep
	*status.Reporter       // reports the cluster's status

	Transactions    *transactions.Transactions
	SharePartitions *sharepartition.Manager
	StateSize       *statesize.Meter
	LastHour        *lasthour.Recorder
	Divergence      *divergence.Checker

	evictor     *statesize.Evictor
	stack       lifecycle.Stack
	controlling *lifecycle.Task
}

// Config has the settings of each part.
type Config struct {
	Monitor    monitor.Config
	Views      clientview.Config // without Self, Logger, Clock and ListsTopics
	Requests   requests.Config
	Controller controller.Config
	Adopter    adopt.Config

	Transactions    transactions.Config
	SharePartitions sharepartition.Config // without Self and Logger
	StateLimits     statesize.Limits
	Replicas        divergence.Replicas // nil without a broker
}

// Applier is the component that writes committed Raft entries to the local broker.
type Applier interface {
	monitor.Applier
	clientview.Applier
	requests.Applier
	controller.Applier
}

// Connect creates the components for a Raft node that is not open yet. foreign lists the broker's topics that Lockstep does not
// manage; nil means there are none.
func Connect(cfg Config, n *raftnode.Node, a Applier, foreign adopt.ForeignTopics) *Parts {
	p := &Parts{StateSize: statesize.New(cfg.StateLimits, n.Groups)}
	p.Divergence = divergence.New(cfg.Monitor.Self, n, cfg.Replicas, cfg.Monitor.Logger)
	ofBroker := cfg.Requests.GroupSettings
	cfg.Requests.GroupSettings = func() coordinator.Settings {
		s := ofBroker()
		s.GroupLimitReached = p.StateSize.ConsumerGroupsFull()
		s.CatalogFull = p.StateSize.CatalogFull()
		return s
	}
	cfg.Monitor.RetentionSettings = announce.RetentionSettings{TransactionalIDs: int32(cfg.Transactions.MaxIDs),
		StateMemory: p.StateSize.MemoryLimit()}
	cfg.Monitor.Findings = append(slices.Clone(cfg.Monitor.Findings), n.Findings, n.Lookups().Findings, p.Divergence.Findings, p.findings)
	ofNode := cfg.Monitor.Reports
	cfg.Monitor.Reports = func(a *announce.Announcement) {
		p.SharePartitions.Announce(a)
		if ofNode != nil {
			ofNode(a)
		}
	}
	cfg.Monitor.RebalanceDelay = cfg.Controller.RebalanceDelay
	p.Monitor = monitor.New(cfg.Monitor, n, a)
	p.newPublisher(&cfg, n, a, foreign != nil)
	view := p.Knowledge()
	p.limitState(&cfg.Requests, n)
	var brokers *adopt.BrokerTopics
	var topics requests.TopicChecker
	if foreign != nil {
		brokers = adopt.NewBrokerTopics(cfg.Adopter.Self, foreign, n, view)
		topics = brokers
	}
	p.Requests = requests.New(cfg.Requests, n, a, view, topics)
	p.Transactions = transactions.New(cfg.Transactions, n, a, view, p.Requests)
	cfg.SharePartitions.Self = cfg.Requests.Self
	cfg.SharePartitions.Logger = cfg.Requests.Logger
	p.SharePartitions = sharepartition.New(cfg.SharePartitions, n, view, p.Requests)
	cfg.Controller.AbsentVoters = p.Divergence.AbsentCatalogVoters
	cfg.Controller.UnadoptedOnlyAt = func(ctx context.Context, node int32) []string { return p.Adopter.OnlyAt(ctx, node) }
	p.Controller = controller.New(cfg.Controller, n, a, view, p.Requests)
	p.Adopter = adopt.New(cfg.Adopter, n, view, p.Requests, p.Transactions, brokers)
	p.Reporter = status.NewReporter(cfg.Monitor.Self, cfg.Views.ClusterID, n, p.Monitor, p.Publisher, p.Controller.Rebuilds, cfg.Transactions.BrokerSettings)
	p.LastHour = p.newLastHour(cfg.Monitor.Self, n)
	p.setOrder()
	return p
}

func (p *Parts) newPublisher(cfg *Config, n *raftnode.Node, a Applier, listsTopics bool) {
	views := cfg.Views
	views.Self = cfg.Monitor.Self
	views.Logger = cfg.Monitor.Logger
	views.Clock = cfg.Monitor.Clock
	views.ListsTopics = listsTopics
	p.Publisher = clientview.New(views, n, p.Monitor, a)
}

// Knowledge is what the nodes have announced, and the view that follows from it. It is for components whose interface needs both.
type Knowledge struct {
	*monitor.Monitor
	*clientview.Publisher
}

// Knowledge returns those two parts.
func (p *Parts) Knowledge() Knowledge { return Knowledge{p.Monitor, p.Publisher} }

func (p *Parts) newLastHour(self int32, n *raftnode.Node) *lasthour.Recorder {
	serving := func() []int32 {
		_, registered := n.CatalogNodes()
		return slices.DeleteFunc(n.ListedNodes(registered), func(id int32) bool {
			// A peer that has not joined serves no clients, so the sums are complete without it.
			joined := id == self || registered[id] != nil && registered[id].State != fsm.NodeAwaited
			return !joined || id == n.Witness()
		})
	}
	alive := func(id int32) bool { return p.Monitor.Announcements()[id] != nil }

	return lasthour.New(lasthour.Config{Self: self, Serving: serving, Alive: alive}, n)
}

// limitState connects what keeps the replicated state within its memory.
func (p *Parts) limitState(cfg *requests.Config, n *raftnode.Node) {
	for _, g := range n.Groups() {
		g.OnGrowth(p.StateSize.NoteGrowth)
	}
	cfg.StateSize = p.StateSize
	p.StateSize.AgreedLimit = func() int { return p.Monitor.RetentionSettings().StateMemory }
	p.evictor = &statesize.Evictor{Meter: p.StateSize, Node: n, Away: p.Monitor.Away, Logger: cfg.Logger}
}

func (p *Parts) findings() []finding.Finding {
	all := slices.Concat(p.Transactions.Findings(), p.Adopter.Findings(), p.Adopter.RestoreFindings(),
		p.LogAgeFindings(), p.SharePartitions.Findings(), p.StateSize.Findings(),
		p.WaitingChangeFindings())
	if p.Divergence.Undisputed() { // otherwise another node may still have the partitions
		all = append(all, p.MissingPartitionFindings()...)
	}
	if c := p.Requests.GroupCoordinator(); c != nil {
		all = append(all, c.Findings()...)
	}
	return all
}

// setOrder lists the parts in the order in which they start. They stop in the reverse order.
func (p *Parts) setOrder() {
	s := &p.stack
	s.Go(func(ctx context.Context) { p.Monitor.Run(ctx, p.Controller) }, p.Publisher.Run)
	s.Add(p.Requests)
	s.Add(p.Transactions)
	s.Add(p.SharePartitions)
	p.controlling = s.Go(p.Controller.Run)
	s.Go(p.Adopter.Run)
	s.Go(p.StateSize.Run, p.evictor.Run)
	s.Go(p.LastHour.Run)
	s.Go(p.Divergence.Run)
}

// Open starts all parts.
func (p *Parts) Open() { _ = p.stack.Open() } // no step can fail

// Close stops all parts.
func (p *Parts) Close() { _ = p.stack.Close() } // no step can fail

// StopController stops only the controller, so that a test can leave a change of the catalog unfinished.
func (p *Parts) StopController() { p.controlling.Stop() }

package raftnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"lockstep/fsm"
	"lockstep/internal/raft/proposer"
	"lockstep/internal/raft/raftnode/datadir"
	"lockstep/internal/raft/raftnode/diskguard"
	"lockstep/internal/raft/raftnode/othercluster"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/lookup"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// Node runs this node's instances of all Raft groups. Each field does its own locking.
type Node struct {
	cfg       Config
	log       hclog.Logger
	groups    []*Group
	transport *transport.Transport // set by Init
	hooks     testHooks
	network   transport.Network // nil: TCP
	life      *lifecycle
	files     *datadir.Watch

	identity      atomic.Pointer[identity]     // replaced, never changed; nil before Init
	place         atomic.Pointer[dataDirPlace] // see Place
	bootstrap     bootstrapState
	peers         peerList
	rejectedPeers rejectedPeers
	problems      problems
	otherCluster  othercluster.Notes
	logged        atomic.Pointer[loggedState] // nil on a witness

	reportedWitness atomic.Int32 // the peer that last reported being the witness

	disk    diskguard.Meter
	changes leaderChanges
	queued  prometheus.Histogram
}

// New returns a node that does nothing until Open. Its groups exist already, so that
// others can watch them.
func New(cfg Config) *Node {
	cfg.Timing.JoinGrace = cmp.Or(cfg.Timing.JoinGrace, 2*time.Second)
	cfg.Retention.defaults()
	n := &Node{cfg: cfg, log: cfg.Logger, life: newLifecycle(), queued: newQueued(),
		bootstrap:     bootstrapState{observedPeers: make(map[int32]observedPeer), blockers: make(map[int32]bootstrapBlocker)},
		peers:         peerList{addresses: maps.Clone(cfg.Peers), watched: make(map[int32]context.CancelFunc)},
		rejectedPeers: rejectedPeers{seen: make(map[int32]rejection), fenced: make(map[int32]rejection)},
		problems:      problems{noVote: notVoting(askingPeers), removal: make(map[int32]string)}}
	n.files = n.newWatch()
	for id := range cfg.Groups {
		n.groups = append(n.groups, newGroup(n, id))
	}
	return n
}

// Groups returns the groups, by id.
func (n *Node) Groups() []*Group { return n.groups }

// Group returns one group, nil if there is none of that id.
func (n *Node) Group(id uint32) *Group {
	if int64(id) >= int64(len(n.groups)) {
		return nil
	}
	return n.groups[id]
}

// Catalog returns Raft group 0, which holds the cluster metadata.
func (n *Node) Catalog() *Group { return n.groups[fsm.CatalogGroup] }

// UseNetwork replaces TCP, for tests in simulated time. Call it before Init.
func (n *Node) UseNetwork(network transport.Network) { n.network = network }

// Init reads or makes the node's identity and builds the transport, so that handlers
// can be registered before Open.
func (n *Node) Init() error {
	if err := os.MkdirAll(n.cfg.DataDir, 0o700); err != nil {
		return fmt.Errorf("make data_dir: %w", err)
	}
	id, err := identityFor(n.cfg)
	if err != nil {
		return err
	}
	if id.Recovering {
		return errRecoveryInterrupted
	}
	n.identity.Store(id)
	if id.Member {
		n.setMemberProblem(finding.Reason{})
	}
	n.loadOtherCluster()
	n.cfg.Self.ID = n.cfg.NodeID
	n.cfg.Self.Incarnation = id.Incarnation
	n.transport = transport.New(n.transportConfig(id), n)
	joinCall.HandleFrom(n.transport, n.handleJoin)
	n.transport.Handle(transport.MethodSubmit, n.handleSubmit)
	transferNoteCall.HandleFrom(n, n.handleTransferNote)
	n.transport.Handle(transport.MethodWatch, n.handleWatch)
	leaderGoneCall.Handle(n, n.handleLeaderGone)
	groupPaceCall.Handle(n, n.handleGroupPace)
	stepDownCall.HandleFrom(n, n.handleStepDown)
	discardCall.Handle(n, n.handleDiscard)
	return nil
}

func (n *Node) transportConfig(id *identity) transport.Config {
	cfg := transport.Config{
		Self: transport.Hello{ClusterID: n.cfg.ClusterID, NodeID: n.cfg.NodeID, Incarnation: id.Incarnation, FeatureLevel: fsm.FeatureLevel,
			Groups: int(n.cfg.Groups), Version: n.cfg.Version, Recovery: id.Recovery,
			HeartbeatTimeout: n.cfg.Timing.HeartbeatTimeout, ReadLease: n.cfg.Timing.readLease()},
		Describe: n.describe, Unlisted: n.admitUnlisted,
		Listen: n.cfg.Listen, Peers: n.peers.restore(id), TLS: n.cfg.TLS, Network: n.network, Logger: n.log.Named("transport"),
	}
	if n.hooks.hello != nil {
		n.hooks.hello(&cfg.Self)
	}
	return cfg
}

// Handle registers a handler of peer calls that only members reach. Call it between
// Init and Open.
func (n *Node) Handle(method uint8, h transport.Handler) {
	n.transport.Handle(method, func(ctx context.Context, from transport.Hello, payload []byte) ([]byte, error) {
		if err := n.Admit(from, true); err != nil {
			return nil, err
		}
		return h(ctx, from, payload)
	})
}

// HandleNonMembers is Handle for a call that nodes make before they are members.
func (n *Node) HandleNonMembers(method uint8, h transport.Handler) { n.transport.Handle(method, h) }

// Call calls a peer; see transport.Transport.Call for its errors.
func (n *Node) Call(ctx context.Context, node int32, method uint8, payload []byte) ([]byte, error) {
	return n.transport.Call(ctx, node, method, payload)
}

// Dial connects to any address on this node's network, without a handshake.
func (n *Node) Dial(ctx context.Context, address string) (net.Conn, error) {
	if n.network != nil {
		return n.network.Dial(ctx, address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// Lookups reports on the lookups of the peers' names. Call it after Init.
func (n *Node) Lookups() *lookup.Dialer { return n.transport.Lookups() }

// Open starts the internode port and, if this node is a member, its groups. A node
// that is not a member tries to become one in the background.
func (n *Node) Open() error {
	if err := n.transport.Open(); err != nil {
		return err
	}
	n.bootstrap.opened = time.Now()
	waitForBroker := n.cfg.Broker != nil && (n.dataDirMoved() || n.cfg.Timing.BrokerWait > 0)
	if n.Member() && !waitForBroker {
		if err := n.startGroups(true); err != nil {
			return err
		}
	}
	n.spawn(func() {
		switch {
		case !n.Member():
			n.join(n.life.ctx)
		case waitForBroker:
			if err := n.startGroups(true); err != nil && !errors.Is(err, proposer.ErrStopped) {
				n.fail(err)
			}
		}
		if n.Catalog().Raft() != nil {
			n.watchPeers()
			n.spawn(func() { n.followCatalog(n.life.ctx) })
			n.spawn(func() { n.compareClusters(n.life.ctx) })
			n.register(n.life.ctx)
		}
	})
	return nil
}

// Member reports whether this node takes part in the groups.
func (n *Node) Member() bool {
	id := n.identity.Load()
	return id != nil && id.Member
}

// Incarnation returns the random id of this node's data_dir.
func (n *Node) Incarnation() string { return n.cfg.Self.Incarnation }

// startGroups opens and starts all groups. If data_dir was restored from a stale copy, the groups do not start, and the node's
// status says why. restarted is set unless the node has just entered the cluster.
func (n *Node) startGroups(restarted bool) (err error) {
	opened, err := n.openGroups()
	if err != nil {
		return err
	}
	groupsOwnStores := false
	defer func() {
		if !groupsOwnStores {
			n.files.RemoveAll()
			err = errors.Join(err, closeStores(opened))
		}
	}()
	if err := n.checkStaleDataDir(n.life.ctx, opened); errors.Is(err, errStaleDataDir) || errors.Is(err, errMovedWitness) {
		n.setMemberProblem(finding.Because(finding.WrongDataDir, err.Error()))
		return nil
	} else if err != nil && n.life.ctx.Err() == nil {
		return err
	}
	if restarted {
		if err := n.checkNotSuperseded(n.life.ctx); err != nil {
			n.fail(err)
			return nil
		}
	}
	n.life.starting.Lock()
	defer n.life.starting.Unlock()
	if n.life.ctx.Err() != nil {
		return proposer.ErrStopped
	}
	if err := n.savePlace(); err != nil {
		return err
	}
	if err := n.startWatching(); err != nil {
		return err
	}
	groupsOwnStores = true
	return n.eachGroup(func(i int, g *Group) error { return g.start(n.life.ctx, opened[i]) })
}

// openGroups opens the stores of all groups, or none.
func (n *Node) openGroups() ([]*stores, error) {
	opened := make([]*stores, len(n.groups))
	err := n.eachGroup(func(i int, g *Group) (err error) {
		opened[i], err = g.open()
		return err
	})
	if err != nil {
		n.files.RemoveAll()
		return nil, errors.Join(err, closeStores(opened))
	}
	return opened, nil
}

// eachGroup calls f for all groups in parallel, because opening a group reads its whole log.
func (n *Node) eachGroup(f func(i int, g *Group) error) error {
	errs := make([]error, len(n.groups))
	var wg sync.WaitGroup
	for i, g := range n.groups {
		wg.Go(func() { errs[i] = f(i, g) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// closeStores closes the stores that are not nil.
func closeStores(opened []*stores) error {
	var errs []error
	for _, s := range opened {
		if s != nil {
			errs = append(errs, s.close())
		}
	}
	return errors.Join(errs...)
}

// notifyPeers sends a notice to every other node and does not wait for responses. Each call has a channel, which is closed
// when it ends. A node that is closing makes no calls, so limit the wait for them.
func (n *Node) notifyPeers[Q any](method peercall.Method[Q, peercall.None], notice Q) (calls []<-chan struct{}) {
	for _, id := range n.Peers() {
		if id == n.cfg.NodeID {
			continue
		}

		ended := make(chan struct{})
		calls = append(calls, ended)
		n.spawn(func() {
			defer close(ended)
			ctx, cancel := context.WithTimeout(n.life.ctx, time.Second)
			defer cancel()
			if _, err := method.Ask(ctx, n.transport, id, notice); err != nil {
				n.log.Debug("a notice was not delivered", "node", id, "error", err)
			}
		})
	}
	return calls
}

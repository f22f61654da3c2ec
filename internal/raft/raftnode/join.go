package raftnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/raft/proposer"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/quorum"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// A node without state asks every peer. The bootstrap nodes start a cluster if all peers respond (without AllPeers, a majority of
// the bootstrap nodes), no peer has state, none rejects the handshake and no broker objects. If a peer is already a member, this
// node waits until the cluster knows its incarnation, either from the bootstrap or from a committed registration.
//
// A node that returns with a new incarnation has lost its disk. hashicorp/raft would let it vote with an empty log, which
// could lose records that it acknowledged. So it gets no Raft stream and starts no group.

const (
	joinPause   = 300 * time.Millisecond
	askTimeout  = 2 * time.Second // of one round of join requests
	askingPeers = "not a member yet: asking the peers"
)

type joinRequest struct {
	// Enter asks the member to register this node if the cluster does not know it. The first request of a round never sets Enter, so
	// that a member that knows another incarnation of the node can object first.
	Enter bool            `json:"enter,omitempty"`
	Node  fsm.CatalogNode `json:"node"`
	// EnterAsWitness replaces Enter on a witness.
	EnterAsWitness bool `json:"enter_as_witness,omitempty"`
	// Served is set if this data_dir has belonged to a member before.
	Served bool `json:"served,omitempty"`
	// Compares is set by a member that only wants the responder's Cluster summary, to detect a split brain.
	Compares bool           `json:"compares,omitempty"`
	Cluster  clusterSummary `json:"cluster,omitzero"`
	// Known has the incarnations that the caller knows, if Compares is set.
	Known map[int32]string `json:"known,omitempty"`
}

type joinResponse struct {
	Incarnation string  `json:"incarnation"` // of the node that responds
	Peers       []int32 `json:"peers"`       // the bootstrap nodes in the responder's configuration
	Member      bool    `json:"member"`
	Admitted    bool    `json:"admitted"`
	Witness     bool    `json:"witness,omitempty"` // the responder is a witness
	// Changed is set if the caller was seen with another incarnation before the cluster was bootstrapped.
	Changed bool `json:"changed,omitempty"`
	// Refused: the cluster knows another incarnation of the caller.
	Refused     bool         `json:"refused,omitempty"`
	Problem     string       `json:"problem,omitempty"`
	ProblemKind finding.Kind `json:"problem_kind,omitempty"`
	// KnowsOther and KnowsNone classify Problem: the member knows another incarnation of the caller, or no incarnation at all.
	KnowsOther bool `json:"knows_other,omitempty"`
	KnowsNone  bool `json:"knows_none,omitempty"`

	Known map[int32]string `json:"known,omitempty"`
	// Addresses are those of the known nodes, because the caller's raft.peers may not list the leader.
	Addresses map[int32]string `json:"addresses,omitempty"`
	// Catalog is the responder's catalog version. If two responses disagree, the newer one wins.
	Catalog uint64 `json:"catalog,omitempty"`
	// Former are the removed incarnations that the member remembers, by node.
	Former map[int32][]string `json:"former,omitempty"`
	// Recovery counts how often the responder's cluster was recovered (lockstep recover).
	Recovery int16 `json:"recovery,omitempty"`
	// Server is the caller's id in the groups' configurations.
	Server string `json:"server,omitempty"`
	// FirstConfiguration has the addresses of the bootstrap nodes, from the first entry of the responder's logs. It is sent until
	// the catalog has its first version.
	FirstConfiguration map[int32]string `json:"first_configuration,omitempty"`
	// HasMajority: the member has been in contact with a majority recently.
	HasMajority bool `json:"has_majority,omitempty"`
	// Objection is why a node without state forbids a new cluster. Waits is set if the only reason is an unreachable peer. Unsure is
	// set if the node has not checked its broker and its peers yet.
	Objection     string       `json:"objection,omitempty"`
	ObjectionKind finding.Kind `json:"objection_kind,omitempty"`
	Waits         bool         `json:"waits,omitempty"`
	Unsure        bool         `json:"unsure,omitempty"`

	Cluster clusterSummary `json:"cluster,omitzero"`
}

// bootstrapState is what a node knows about its peers before the catalog can tell it.
type bootstrapState struct {
	mu            sync.Mutex // guards what follows
	done          bool       // this node enters a cluster, and no longer responds that it has no state
	observedPeers map[int32]observedPeer
	blockers      map[int32]bootstrapBlocker // by peer

	introduced     map[int32]string // incarnations; see introduced.go
	bootstrapPeers map[int32]string
	newer          map[int32]newerMember

	objection atomic.Pointer[objection] // this node's own, nil until its broker has responded
	opened    time.Time                 // since when peers can call; set by Open
}

// observedPeer is what this node has seen of a peer before the cluster was bootstrapped.
type observedPeer struct {
	incarnation string // the newest
	changed     bool   // it had another one earlier
}

// observe records an empty node's incarnation. It fails once this node has begun to become a member, because the caller would
// wrongly assume that the bootstrap includes its incarnation.
func (f *bootstrapState) observe(id int32, incarnation string) (observedPeer, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.done {
		return observedPeer{}, errors.New("this node is entering the cluster: ask again")
	}
	old := f.observedPeers[id]
	s := observedPeer{incarnation, old.changed || old.incarnation != "" && old.incarnation != incarnation}
	f.observedPeers[id] = s
	return s, nil
}

// join asks the peers until this node is a member or the context ends.
func (n *Node) join(ctx context.Context) {
	var majoritySince time.Time
	for range watch.Polls(ctx, joinPause) {
		done, err := n.joinRound(ctx, &majoritySince)
		if err != nil {
			n.fail(fmt.Errorf("enter the cluster: %w", err))
			return
		}
		if done {
			return
		}
	}
}

func (n *Node) joinRound(ctx context.Context, majoritySince *time.Time) (done bool, err error) {
	responses := n.askAll(ctx, false)
	for _, a := range responses {
		if a.Member {
			return n.enterExisting(ctx, responses)
		}
	}
	own, unsure := n.ownObjection(ctx, responses)
	waiting := n.bootstrap.firstBlocker(true)
	if waiting.Text != "" && unsure != nil {
		waiting = notVoting(unsure.Error()) // the peer may wait for this node
	}
	if why := cmp.Or(own.broker, n.bootstrap.firstBlocker(false), own.peerDown, waiting); why.Text != "" {
		*majoritySince = time.Time{}
		n.setJoinProblem(why)
		return false, nil
	}
	if setting := n.joinOnlySetting(); setting != "" {
		n.setJoinProblem(notVoting("waiting for a member of the cluster: " + setting + " this node does not start a new cluster" +
			advice.Next + "check that raft.peers lists a member, and start that member; " + advice.Firewall))
		return false, nil
	}
	if unsure != nil {
		n.setJoinProblem(notVoting(unsure.Error()))
		return false, nil
	}
	maps.DeleteFunc(responses, func(_ int32, a joinResponse) bool { return a.Unsure })
	bootstrapNodes := n.bootstrapNodes()
	unanswered := len(n.cfg.Peers) - 1 - len(responses)
	maps.DeleteFunc(responses, func(id int32, _ joinResponse) bool { return !slices.Contains(bootstrapNodes, id) })
	reached := len(responses) + 1
	if reached < quorum.Majority(len(bootstrapNodes)) {
		*majoritySince = time.Time{}
		n.setJoinProblem(notVoting(fmt.Sprintf("waiting for a majority of the bootstrap nodes: %d of %d are reachable and have checked their brokers", reached, len(bootstrapNodes))))
		return false, nil
	}
	if majoritySince.IsZero() {
		*majoritySince = time.Now()
	}
	if unanswered > 0 && time.Since(*majoritySince) < n.cfg.Timing.JoinGrace {
		return false, nil
	}
	if n.needsAllPeers() && time.Since(n.bootstrap.opened) < n.cfg.Timing.JoinGrace {
		return false, nil // give members that are not in raft.peers time to call
	}
	return n.bootstrapCluster(ctx, responses)
}

// enterExisting joins an existing cluster, if no member objects.
func (n *Node) enterExisting(ctx context.Context, responses map[int32]joinResponse) (done bool, err error) {
	admission, problem := admissionFrom(responses)
	if admission == nil && problem.Text == "" {
		admission, problem = admissionFrom(n.askAll(ctx, true))
	}
	if admission == nil {
		const unanswered = "the cluster has no leader yet that could register the node"
		n.setJoinProblem(cmp.Or(problem, notVoting(unanswered)).After("the cluster does not let this node in: "))
		return false, nil
	}
	n.bootstrap.mu.Lock()
	n.bootstrap.done = true
	n.bootstrap.mu.Unlock()
	return n.enter(ctx, *admission, n.configurationFrom(*admission))
}

// admissionFrom returns the response that admits this node, or the newest rejection. A removed or lagging member may reject a node
// that has since been admitted, so the newest response wins, and a rejection wins a tie. A rejection from a member without a catalog
// always wins, because it concerns the incarnations with which the cluster was bootstrapped.
func admissionFrom(responses map[int32]joinResponse) (admission *joinResponse, problem finding.Reason) {
	var refusal *joinResponse
	var refusedBy int32
	for id, a := range responses {
		switch {
		case a.Refused:
			if refusal == nil || a.newerThan(refusal) {
				refusal = &a
				refusedBy = id
			}
		case a.Admitted:
			if admission == nil || a.newerThan(admission) {
				admission = &a
			}
		}
	}
	if refusal == nil || admission != nil && refusal.Catalog != 0 && admission.newerThan(refusal) {
		return admission, finding.Reason{}
	}
	return nil, finding.Because(refusal.ProblemKind, refusal.Problem).After(fmt.Sprintf("node %d says: ", refusedBy))
}

func (r *joinResponse) setProblem(why finding.Reason) {
	r.ProblemKind = why.Kind
	r.Problem = why.Text
}

// newerThan reports whether a response is from a newer catalog than another one.
func (r *joinResponse) newerThan(other *joinResponse) bool {
	return cmp.Or(cmp.Compare(r.Recovery, other.Recovery), cmp.Compare(r.Catalog, other.Catalog)) > 0
}

// askAll asks all peers at once and returns the responses, by node.
func (n *Node) askAll(ctx context.Context, enter bool) map[int32]joinResponse {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	responses, errs := peercall.AskAll(Without(n.Peers(), n.cfg.NodeID), func(id int32) (joinResponse, error) { return n.ask(ctx, id, enter) })
	for id, err := range errs {
		n.log.Debug("peer does not respond", "node", id, "error", err)
	}
	return responses
}

func (n *Node) ask(ctx context.Context, id int32, enter bool) (joinResponse, error) {
	witness := n.cfg.Self.Witness
	request := joinRequest{Enter: enter && !witness, EnterAsWitness: enter && witness, Node: n.cfg.Self, Served: n.Member(), Cluster: n.summaryFor(id, false)}
	a, err := n.callJoin(ctx, id, request)
	n.noteOutcome(id, a, err)
	if err == nil && !a.Member {
		_, _ = n.bootstrap.observe(id, a.Incarnation) // fails only once observations no longer matter
	}
	return a, err
}

func (n *Node) callJoin(ctx context.Context, id int32, request joinRequest) (joinResponse, error) {
	return joinCall.Ask(ctx, n.transport, id, request)
}

// bootstrapCluster bootstraps this node. Any number of nodes may do so, because all write the same initial configuration.
func (n *Node) bootstrapCluster(ctx context.Context, responses map[int32]joinResponse) (done bool, err error) {
	bootstrapNodes := n.bootstrapNodes()
	for id, a := range responses {
		if !slices.Equal(a.Peers, bootstrapNodes) {
			n.setJoinProblem(notVoting(fmt.Sprintf("raft.founders or raft.peers differ: the bootstrap nodes are %v on this node, but %v on node %d"+advice.Next+"make them equal on all nodes", bootstrapNodes, a.Peers, id)))
			return false, nil
		}
	}
	if problem := n.bootstrapRoleProblem(responses); problem != "" {
		n.setJoinProblem(notVoting(problem))
		return false, nil
	}
	known, problem := n.freezeIncarnations(responses)
	if problem != "" {
		n.setJoinProblem(notVoting(problem))
		return false, nil
	}
	addresses := make(map[int32]string)
	for _, id := range bootstrapNodes {
		addresses[id] = n.cfg.Peers[id]
	}
	n.log.Info("no peer has state: bootstrapping the cluster", "reached", len(responses)+1, "peers", len(bootstrapNodes), "groups", n.cfg.Groups)
	for id, a := range responses {
		n.NoteRole(id, a.Witness)
	}
	return n.enter(ctx, joinResponse{Known: known}, firstConfiguration(addresses))
}

// freezeIncarnations fixes the incarnations with which the cluster is bootstrapped. It includes every bootstrap node that this node
// has observed, because each of them may rely on being included.
//
// A node that was observed with two incarnations may already have bootstrapped a cluster with the first one. This can be ruled out
// only if all peers respond and none has state.
func (n *Node) freezeIncarnations(responses map[int32]joinResponse) (known map[int32]string, problem string) {
	f := &n.bootstrap
	f.mu.Lock()
	defer f.mu.Unlock()
	known = make(map[int32]string)
	bootstrapNodes := n.bootstrapNodes()
	all := len(responses)+1 == len(bootstrapNodes)
	for id, a := range responses {
		if a.Changed && !all {
			return nil, fmt.Sprintf("node %d has seen this node with another data_dir: waiting for all peers, because the cluster may have been bootstrapped with the earlier data_dir", id)
		}
	}
	for id, s := range f.observedPeers {
		if id == n.cfg.NodeID || !slices.Contains(bootstrapNodes, id) {
			continue
		}
		if a, ok := responses[id]; ok && a.Incarnation != s.incarnation {
			return nil, fmt.Sprintf("node %d responds with incarnation %.8s but calls with %.8s: check whether two nodes have the same node.id", id, a.Incarnation, s.incarnation)
		}
		if s.changed && !all {
			return nil, fmt.Sprintf("node %d lost its data_dir before the cluster was bootstrapped: waiting for all peers", id)
		}
		known[id] = s.incarnation
	}
	f.done = true
	return known, ""
}

// enter writes the stores and then the identity. After a crash in between, the node has
// no state and starts over.
func (n *Node) enter(ctx context.Context, admission joinResponse, bootstrapNodes *raft.Configuration) (done bool, err error) {
	for _, g := range n.groups {
		if ctx.Err() != nil {
			return false, nil
		}
		if err := g.wipe(); err != nil {
			return false, err
		}
		if err := g.prepare(bootstrapNodes); err != nil {
			return false, err
		}
	}
	member := n.identity.Load().clone()
	member.Member = true
	member.Recovery = max(member.Recovery, admission.Recovery)
	member.Known = make(map[int32]string)
	maps.Copy(member.Known, admission.Known)
	delete(member.Known, n.cfg.NodeID)
	if admission.Server != string(transport.ServerID(n.cfg.NodeID)) {
		member.Server = admission.Server
	}
	member.Catalog = admission.Catalog
	member.Former = admission.Former
	maps.Copy(member.Peers, admission.Addresses)
	if err := member.save(n.cfg.DataDir); err != nil {
		return false, err
	}
	if member.Recovery > 0 {
		n.transport.SetRecovery(member.Recovery) // closes connections: do it before Member changes
	}
	for id, address := range n.peers.restore(member) {
		n.transport.SetPeer(id, address)
	}
	n.identity.Store(member)
	n.setMemberProblem(finding.Reason{})
	err = n.startGroups(false)
	if errors.Is(err, proposer.ErrStopped) {
		return false, nil
	}
	return err == nil, err
}

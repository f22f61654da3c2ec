package raftnode

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode/diskguard"
	"lockstep/internal/raft/raftnode/floor"
	"lockstep/internal/sys/advice"
)

// A witness is a voter without a broker (Config.Self.Witness). It retains its logs down to the floor: the lowest checkpoint of
// the nodes with a broker. The methods of Node here read the catalog, so they must not be called from within its Read. Any
// goroutine may call them.

// witnessCacheBytes replaces cacheBytes. Only a witness's own state machine reads its newest entries.
const witnessCacheBytes = 2 << 20

// appendsInFlight exceeds the number of full AppendEntries in flight to one follower (pipeline.Config).
const appendsInFlight = 4

// errMovedWitness takes the place of errStaleDataDir on a witness, which has no broker that could verify its log.
var errMovedWitness = errors.New("data_dir was copied or moved, and a witness has no broker that could confirm that its raft log is up to date")

// Witness returns the cluster's witness, or 0. Until an initial member has registered, its own report is trusted.
func (n *Node) Witness() int32 {
	if n.cfg.Self.Witness {
		return n.cfg.NodeID
	}
	own := n.identity.Load()
	reported := n.reportedWitness.Load()
	switch version, nodes := n.catalogNodes(); {
	case version < own.Catalog:
		if own.KnownWitness != 0 {
			return own.KnownWitness
		}
	case nodes[reported] != nil, fsm.WitnessOf(nodes) != 0:
		return fsm.WitnessOf(nodes)
	}
	return reported
}

// IsWitness reports whether a node is the witness.
func (n *Node) IsWitness(id int32) bool { return id != 0 && id == n.Witness() }

// WithBroker returns a copy of ids without the witness.
func (n *Node) WithBroker(ids []int32) []int32 { return Without(ids, n.Witness()) }

// NoteRole notes whether a peer reports being the witness.
func (n *Node) NoteRole(id int32, witness bool) {
	if witness {
		n.reportedWitness.Store(id)
	} else {
		n.reportedWitness.CompareAndSwap(id, 0)
	}
}

// Excused returns the nodes that are exempt from the floor, so that the logs do not wait for them, by ascending id.
func (n *Node) Excused() []int32 {
	_, nodes := n.catalogNodes()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(nodes)), func(id int32) bool { return !nodes[id].Excused })
}

// submitRegistration registers a node in the catalog. The catalog of a new cluster would reject a witness until its feature
// level has risen, and the witness would take that for a final answer.
func (n *Node) submitRegistration(ctx context.Context, node fsm.CatalogNode) (fsm.Result, error) {
	if node.Witness && n.FeatureLevel() < fsm.MinServingLevel {
		return fsm.Result{}, errors.New("the cluster has not finished its start")
	}
	return n.Submit(ctx, fsm.CatalogGroup, fsm.Control(fsm.KindRegisterNode, fsm.RegisterNode{Node: node}))
}

// bootstrapRoleProblem returns why the initial members' roles are invalid (several witnesses, or no broker), or "".
func (n *Node) bootstrapRoleProblem(responses map[int32]joinResponse) string {
	witnesses := slices.DeleteFunc(n.bootstrapNodes(), func(id int32) bool {
		return !responses[id].Witness && (id != n.cfg.NodeID || !n.cfg.Self.Witness)
	})
	if len(witnesses) > 1 || len(witnesses) == len(n.bootstrapNodes()) {
		return fmt.Sprintf("nodes %v have node.witness: true, but a cluster needs at least one broker and can have at most one witness"+advice.Next+
			"correct node.witness, and move that node's data_dir aside", witnesses)
	}
	return ""
}

// awaited returns the nodes for whose brokers the group's log retains entries. The catalog's members count too,
// because a node that catches up has an old configuration.
func (g *Group) awaited() []int32 {
	if g.n.Witness() == 0 {
		return nil
	}
	voters := g.Voters()
	_, nodes := g.n.catalogNodes()
	for id, c := range nodes {
		if c.State == fsm.NodeMember {
			voters = append(voters, id)
		}
	}
	brokers := g.n.WithBroker(voters)
	kept := slices.DeleteFunc(slices.Clone(brokers), func(id int32) bool { return nodes[id] != nil && nodes[id].Excused })
	if len(kept) == 0 { // all brokers that were not excused have been removed
		return brokers
	}
	return kept
}

// NoteCheckpoints updates the floor. reported has the peers' known checkpoints, and limit is the smallest log limit of any
// voter, 0 if unknown. current is set if the local catalog is up to date.
func (g *Group) NoteCheckpoints(reported map[int32]uint64, limit int64, current bool) {
	i := g.running.Load()
	if i == nil {
		return
	}
	checkpoints := map[int32]uint64{}
	maps.Copy(checkpoints, reported)
	checkpoints[g.n.cfg.NodeID] = max(reported[g.n.cfg.NodeID], g.CheckpointIndex())
	if i.stores.disk.floor.Note(floor.Update{Awaited: g.awaited(), Current: current, Checkpoints: checkpoints, Limit: limit}) {
		g.limiter.noteProgress(0)
	}
}

// Floor returns the group's floor, nil if the cluster has no witness. Any goroutine.
func (g *Group) Floor() *floor.Floor {
	if disk := g.machine.disk.Load(); disk != nil {
		return disk.floor.Get()
	}
	return nil
}

// Awaited reports whether the group's logs wait for this node's broker. Any goroutine.
func (g *Group) Awaited() bool {
	f := g.Floor()
	if f == nil {
		return false
	}
	_, ok := f.Checkpoints[g.n.cfg.NodeID]
	return ok
}

// OwnLogLimit is the group's part of this node's raft.log_limit_bytes.
func (g *Group) OwnLogLimit() int64 { return g.machine.limit }

// floorStore implements floor.Store, behind the guard.
type floorStore struct {
	stable raft.StableStore
	guard  *diskguard.Guard
}

func (s floorStore) Get(key string) []byte {
	raw, _ := s.stable.Get([]byte(key)) // it fails if the key was never set
	return raw
}

func (s floorStore) Set(key string, value []byte) error {
	return s.guard.Write("save the floor of the raft log", func() error { return s.stable.Set([]byte(key), value) })
}

package raftnode

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode/recovery"
	"lockstep/internal/sys/durable"
	"lockstep/transport"
)

// Recovered is the result of Recover.
type Recovered struct {
	Number int16            `json:"number"` // the new recovery number
	Groups []RecoveredGroup `json:"groups"`
}

// RecoveredGroup is one group of a recovered node.
type RecoveredGroup struct {
	Group         uint32 `json:"group"`
	FirstIndex    uint64 `json:"first_index"` // of the log, 0 if it is empty
	LastIndex     uint64 `json:"last_index"`  // of the log or the snapshot
	LastTerm      uint64 `json:"last_term"`
	SnapshotIndex uint64 `json:"snapshot_index"`
	Servers       int    `json:"servers"`  // voters in the configuration that is replaced, 0 if the log has none
	NewTerm       uint64 `json:"new_term"` // of the two appended entries
}

// Recover makes a cluster of this node alone, after a majority was lost for good. The node must
// be stopped. Entries that were committed on other nodes and never reached this one are lost.
// Entries of this node that were not committed become committed. No node can tell how far this
// node's log was committed.
//
// Every log gets two entries in a new term: a configuration of this node alone, and the new recovery number,
// which is also the producer epoch for writes to the broker. raft.RecoverCluster is not used, because it
// deletes the log that the broker may still need.
//
// The recovery number is saved first. Nodes of the old cluster are rejected from then on, and stop unless they
// still are a majority. After a crash Recover may be repeated.
func Recover(cfg Config) (*Recovered, error) { return New(cfg).Recover() }

// Recover is the method form of the function Recover, for tests that call UseNetwork.
func (n *Node) Recover() (*Recovered, error) {
	cfg := n.cfg
	if _, err := os.Stat(filepath.Join(cfg.DataDir, identityFile)); err != nil {
		return nil, fmt.Errorf("recover from %s: this node has never been a member of the cluster: %w", cfg.DataDir, err)
	}
	id, err := loadIdentity(cfg.DataDir, cfg.ClusterID, cfg.NodeID, cfg.Groups)
	if err != nil {
		return nil, err
	}
	if !id.Member {
		return nil, fmt.Errorf("recover from %s: this node has never been a member of the cluster", cfg.DataDir)
	}
	if id.Witness {
		return nil, fmt.Errorf("recover from %s: this node is a witness, which keeps no history; recover on a node with a broker", cfg.DataDir)
	}
	n.identity.Store(id)
	var whole error // find all problems before anything changes
	voters := 0
	for _, g := range n.groups {
		r, err := g.recover(0)
		whole, voters = errors.Join(whole, err), max(voters, r.Servers)
	}
	if whole != nil {
		return nil, whole
	}
	peers := n.transportConfig(id)
	peers.Peers[cfg.NodeID] = cmp.Or(id.Peers[cfg.NodeID], n.ownAddress()) // if this is a clone, the original runs there
	peers.Logger = nil                                                     // silent peers are expected
	if err := recovery.CheckPeers(peers, cmp.Or(voters, len(peers.Peers))); err != nil {
		return nil, err
	}
	n.loadOtherCluster()
	for peer, note := range n.otherCluster.All() {
		n.log.Warn("the recovery gives up a member of another cluster: its records stay only on its own disks", "node", peer, "reason", note.Message)
	}
	next := *id
	next.Recovery++
	if err := next.save(cfg.DataDir); err != nil {
		return nil, err
	}
	out := &Recovered{Number: next.Recovery}
	for _, g := range n.groups {
		r, err := g.recover(next.Recovery)
		if err != nil {
			return nil, err
		}
		out.Groups = append(out.Groups, r)
	}
	return out, nil
}

// recover makes this node the group's only member. With number 0 it is a dry run.
func (g *Group) recover(number int16) (RecoveredGroup, error) {
	var disk error
	s, err := g.openStores(func(err error) { disk = err })
	if err != nil {
		return RecoveredGroup{}, err
	}
	r, err := g.recoverFrom(s, number)
	if err != nil {
		err = fmt.Errorf("recover Raft group %d: %w", g.ID, err)
	}
	dir := groupDir(g.n.cfg.DataDir, g.ID)
	return r, errors.Join(err, disk, s.close(), durable.SyncDir(dir), durable.SyncDir(filepath.Dir(dir)))
}

func (g *Group) recoverFrom(s *stores, number int16) (RecoveredGroup, error) {
	r := RecoveredGroup{Group: g.ID}
	if err := g.openSnapshots(s); err != nil {
		return r, err
	}
	if number == 0 && s.hasMark(divergedKey) {
		g.log.Warn("this node's state of the Raft group has diverged: it may have applied entries that were never committed, and the recovery keeps them",
			"group", g.ID, "next", "if another node's data_dir can be reached, recover that node instead")
	}
	in := true // unless a configuration says otherwise
	metas, err := s.snaps.List()
	if err != nil {
		return r, fmt.Errorf("list the snapshots: %w", err)
	}
	for _, m := range metas {
		if m.Index == s.snaps.Last().Index {
			r.SnapshotIndex, r.LastIndex, r.LastTerm = m.Index, m.Index, m.Term
			r.Servers, in = len(m.Configuration.Servers), g.isIn(m.Configuration)
		}
	}
	first, last := s.disk.sizes.Span()
	r.FirstIndex, r.LastIndex = first, max(last, r.LastIndex)
	for i := max(first, 1); i <= last; i++ {
		var l raft.Log
		if err := s.disk.read(i, &l); err != nil {
			return r, err
		}
		r.LastTerm = max(r.LastTerm, l.Term)
		if l.Type == raft.LogConfiguration {
			conf := raft.DecodeConfiguration(l.Data)
			r.Servers, in = len(conf.Servers), g.isIn(conf)
		}
	}
	if r.LastIndex == 0 {
		return r, errors.New("there is neither a log nor a snapshot")
	}
	if !in {
		return r, errNoReplica
	}
	if number == 0 {
		return r, nil
	}
	return r, g.appendRecovery(s, &r, number)
}

// errNoReplica is returned if this node does not hold one of the groups.
var errNoReplica = errors.New("this node no longer holds the Raft group, and its replica is stale; recover on a node that holds every Raft group, or bring back nodes that hold this one")

// isIn reports whether this node is in a configuration.
func (g *Group) isIn(conf raft.Configuration) bool {
	return len(conf.Servers) == 0 || slices.ContainsFunc(conf.Servers, func(s raft.Server) bool { return transport.NodeOf(s.ID) == g.n.cfg.NodeID })
}

func (g *Group) appendRecovery(s *stores, r *RecoveredGroup, number int16) error {
	term, err := s.stable.GetUint64([]byte("CurrentTerm"))
	if err != nil {
		return fmt.Errorf("read the term: %w", err)
	}
	r.NewTerm = max(term, r.LastTerm) + 1
	if err := s.disk.marks.stable.SetUint64([]byte("CurrentTerm"), r.NewTerm); err != nil {
		return fmt.Errorf("write the term: %w", err)
	}
	self := g.n.cfg.NodeID
	alone := raft.Configuration{Servers: []raft.Server{{ID: g.n.serverID(), Address: raft.ServerAddress(g.n.ownAddress())}}}
	return s.logs.StoreLogs([]*raft.Log{
		{Index: r.LastIndex + 1, Term: r.NewTerm, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(alone)},
		{Index: r.LastIndex + 2, Term: r.NewTerm, Type: raft.LogCommand,
			Data: fsm.EncodeEntry(0, []fsm.Command{fsm.Control(fsm.KindRecover, fsm.Recover{Number: number, Survivor: self})})},
	})
}

package raftnode

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode/recovery"
	"lockstep/internal/sys/advice"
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

// RecoveryDecision completes the plan of a recovery. catalog is the survivor's, and must not be changed.
type RecoveryDecision func(plan *fsm.RecoveryPlan, catalog *fsm.Catalog) error

// Recover turns this node into a single-node cluster after the majority has been lost permanently. The node must be stopped. Entries
// that were committed on other nodes but never reached this node are lost. Uncommitted entries in this node's log become committed,
// because no node can tell how far the log was committed.
//
// Every log gets two entries in a new term: a configuration of this node alone, and the new recovery number, which is also the
// producer epoch for writes to the broker. The second entry also makes the groups agree with each other; see fsm.PlanRecovery.
// raft.RecoverCluster is not used, because it deletes the log that the broker may still need.
//
// decide is called after all checks, and before anything changes. It may add gaps to the plan, or end the recovery with an error.
//
// The recovery number is saved first. From then on, nodes of the old cluster are rejected, and they stop unless they still form a
// majority. If Recover is interrupted, the node does not start until Recover has been run again.
func (n *Node) Recover(decide RecoveryDecision) (*Recovered, error) {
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

	logs, err := n.readLogs()
	if err != nil {
		return nil, err
	}
	if err := n.checkPeers(id, logs); err != nil {
		return nil, err
	}
	if err := n.checkBroker(logs); err != nil {
		return nil, err
	}
	entries, err := n.planRecovery(logs, id.Recovery+1, decide)
	if err != nil {
		return nil, err
	}

	next := *id
	next.Recovery++
	next.Recovering = true
	next.Catalog = min(next.Catalog, logs[fsm.CatalogGroup].LastIndex) // a joining node has the version of the member that admitted it
	if err := next.save(cfg.DataDir); err != nil {
		return nil, err
	}
	out := &Recovered{Number: next.Recovery}
	for i, g := range n.groups {
		r := logs[i].RecoveredGroup
		if err := g.withStores(func(s *stores) error { return g.appendRecovery(s, &r, entries[i]) }); err != nil {
			return nil, err
		}
		out.Groups = append(out.Groups, r)
	}
	next.Recovering = false
	if err := next.save(cfg.DataDir); err != nil {
		return nil, err
	}
	return out, nil
}

// errRecoveryInterrupted keeps a node from starting. Its other groups would wait for the lost voters forever.
var errRecoveryInterrupted = errors.New("lockstep recover was interrupted before it had written to every Raft group: run it again")

// survivingLog is what the stores of one group hold before a recovery.
type survivingLog struct {
	RecoveredGroup
	fsm.LoggedGroup
	configuration raft.Configuration // the newest; empty if the log has none
	diverged      bool
}

// readLogs reads all groups, so that every problem is found before anything changes.
func (n *Node) readLogs() ([]survivingLog, error) {
	logs := make([]survivingLog, len(n.groups))
	errs := make([]error, len(n.groups))
	for i, g := range n.groups {
		errs[i] = g.withStores(func(s *stores) error { return g.readLog(s, &logs[i]) })
	}
	return logs, errors.Join(errs...)
}

// checkPeers returns why the peers forbid a recovery.
func (n *Node) checkPeers(id *identity, logs []survivingLog) error {
	peers := n.transportConfig(id)
	peers.Peers[id.NodeID] = cmp.Or(id.Peers[id.NodeID], n.ownAddress()) // if this is a clone, the original runs there
	peers.Logger = nil                                                   // unreachable peers are expected

	voters := make([][]int32, len(logs))
	for i := range logs {
		voters[i] = votersIn(logs[i].configuration)
		if len(voters[i]) == 0 {
			voters[i] = slices.Collect(maps.Keys(peers.Peers))
		}
	}
	if err := recovery.CheckPeers(peers, voters, n.leaderlessGrace()); err != nil {
		return err
	}

	n.loadOtherCluster()
	for peer, note := range n.otherCluster.All() {
		n.log.Warn("the recovery excludes a member of another cluster: its records stay only on its own disks", "node", peer, "reason", note.Message)
	}
	return nil
}

func votersIn(conf raft.Configuration) (voters []int32) {
	for _, s := range conf.Servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, transport.NodeOf(s.ID))
		}
	}
	return voters
}

// maxRecoveryEntry leaves room for the entry's header below the 64 MiB that the log store takes.
const maxRecoveryEntry = 60 << 20

// planRecovery returns the entry for each group that makes the groups agree, and logs the topics that this concerns.
func (n *Node) planRecovery(logs []survivingLog, number int16, decide RecoveryDecision) ([][]byte, error) {
	groups := make([]fsm.LoggedGroup, len(logs))
	for i := range logs {
		groups[i] = logs[i].LoggedGroup
	}

	plan := fsm.PlanRecovery(groups, time.Now().UnixMicro())
	for _, name := range plan.Restored {
		n.log.Warn("the recovery keeps a topic whose creation the catalog had not received: its committed offsets may be lost", "topic", name)
	}
	for _, name := range plan.Deleted {
		n.log.Warn("the recovery completes the deletion of a topic, which not every Raft group had received", "topic", name)
	}
	if err := decide(plan, logs[fsm.CatalogGroup].State.Catalog); err != nil {
		return nil, err
	}

	entries := make([][]byte, len(logs))
	for i, g := range n.groups {
		entries[i] = fsm.EncodeEntry(0, plan.Commands(g.ID, number, n.cfg.NodeID))
		if size := len(entries[i]); size > maxRecoveryEntry {
			return nil, fmt.Errorf("the Raft logs differ too much: group %d needs an entry of %d bytes, and the limit is %d%srecover another node, restore the backup, or %s",
				g.ID, size, maxRecoveryEntry, advice.Next, adviceBootstrap)
		}
	}

	return entries, nil
}

// withStores opens the stores of a group that does not run, calls f, and closes them.
func (g *Group) withStores(f func(*stores) error) error {
	var disk error
	s, err := openStores(g.storeConfig(func(err error) { disk = err }))
	if err != nil {
		return err
	}
	if err = f(s); err != nil {
		err = fmt.Errorf("recover Raft group %d: %w", g.ID, err)
	}
	dir := groupDir(g.n.cfg.DataDir, g.ID)
	return errors.Join(err, disk, s.close(), durable.Sync(dir), durable.Sync(filepath.Dir(dir)))
}

func (g *Group) readLog(s *stores, r *survivingLog) (err error) {
	if err := g.openSnapshots(s); err != nil {
		return err
	}
	r.diverged = s.hasMark(divergedKey)
	if r.diverged {
		g.log.Warn("this node's state of the Raft group has diverged: it may have applied entries that were never committed, and the recovery keeps them",
			"group", g.ID, "next", "if another node's data_dir can be reached, recover that node instead")
	}
	metas, err := s.snaps.List()
	if err != nil {
		return fmt.Errorf("list the snapshots: %w", err)
	}
	for _, m := range metas {
		if m.Index == s.snaps.Last().Index {
			r.SnapshotIndex = m.Index
			r.LastIndex = m.Index
			r.LastTerm = m.Term
			r.configuration = m.Configuration
		}
	}

	first, last := s.disk.sizes.Span()
	r.Group = g.ID
	r.FirstIndex = first
	r.LastIndex = max(last, r.LastIndex)
	for i := max(first, 1); i <= last; i++ {
		var l raft.Log
		if err := s.disk.read(i, &l); err != nil {
			return err
		}
		if err := r.note(&l); err != nil {
			return fmt.Errorf("read entry %d: %w", i, err)
		}
	}
	if r.LastIndex == 0 {
		return errors.New("there is neither a log nor a snapshot")
	}
	if !g.isIn(r.configuration) {
		return errNoReplica
	}

	r.Servers = len(votersIn(r.configuration))
	if r.State, err = s.lastState(g.ID); err != nil {
		return err
	}
	g.noteEarlierCommits(s, r, metas)
	return nil
}

// note takes the entries of the log in order.
func (r *survivingLog) note(l *raft.Log) error {
	r.LastTerm = max(r.LastTerm, l.Term)
	if !l.AppendedAt.IsZero() {
		r.NoteLeaderEntry(l.AppendedAt.UnixMilli())
	}
	if l.Type == raft.LogConfiguration && l.Index > r.SnapshotIndex {
		r.configuration = raft.DecodeConfiguration(l.Data)
	}
	if l.Type == raft.LogCommand {
		return r.NoteEntry(l.Data)
	}
	return nil
}

// errNoReplica is returned if this node does not hold one of the groups.
var errNoReplica = errors.New("this node no longer holds the Raft group, and its replica is stale; recover on a node that holds every Raft group, or bring back nodes that hold this one")

// isIn reports whether this node is in a configuration.
func (g *Group) isIn(conf raft.Configuration) bool {
	return len(conf.Servers) == 0 || slices.ContainsFunc(conf.Servers, func(s raft.Server) bool { return transport.NodeOf(s.ID) == g.n.cfg.NodeID })
}

func (g *Group) appendRecovery(s *stores, r *RecoveredGroup, entry []byte) error {
	term, err := s.stable.GetUint64([]byte("CurrentTerm"))
	if err != nil {
		return fmt.Errorf("read the term: %w", err)
	}
	r.NewTerm = max(term, r.LastTerm) + fsm.SkippedEpochs // clients may know the leader epochs of terms that this node has missed
	if err := s.disk.marks.stable.SetUint64([]byte("CurrentTerm"), r.NewTerm); err != nil {
		return fmt.Errorf("write the term: %w", err)
	}
	alone := raft.Configuration{Servers: []raft.Server{{ID: g.n.serverID(), Address: raft.ServerAddress(g.n.ownAddress())}}}
	return s.logs.StoreLogs([]*raft.Log{
		{Index: r.LastIndex + 1, Term: r.NewTerm, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(alone)},
		{Index: r.LastIndex + 2, Term: r.NewTerm, Type: raft.LogCommand, Data: entry},
	})
}

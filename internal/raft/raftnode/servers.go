package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/raft/proposer"
	"lockstep/transport"
)

// errNotVoter is returned for a node that does not vote in the group.
var errNotVoter = errors.New("it does not vote in the Raft group")

// changeTimeout bounds how long Raft may take to begin a change of configuration.
const changeTimeout = 5 * time.Second

// Server is a node in a group's configuration.
type Server struct {
	Node    int32
	ID      string // Raft's server id
	Address string
	Voter   bool
}

func serverOf(servers []Server, node int32) (Server, bool) {
	i := slices.IndexFunc(servers, func(s Server) bool { return s.Node == node })
	if i < 0 {
		return Server{}, false
	}
	return servers[i], true
}

// Servers returns the newest configuration of the group that this node has, nil
// before the group runs. Any goroutine.
func (g *Group) Servers() []Server {
	r := g.Raft()
	if r == nil {
		return nil
	}
	f := r.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	var out []Server
	for _, s := range f.Configuration().Servers {
		out = append(out, Server{Node: transport.NodeOf(s.ID), ID: string(s.ID), Address: string(s.Address), Voter: s.Suffrage == raft.Voter})
	}
	return out
}

// Voters returns the nodes that vote in the group, by ascending id. Before the group
// runs it returns all known nodes. Any goroutine.
func (g *Group) Voters() []int32 {
	servers := g.Servers()
	if servers == nil {
		return g.n.Peers()
	}
	var out []int32
	for _, s := range servers {
		if s.Voter {
			out = append(out, s.Node)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// AddNonvoter adds a server as a learner and returns when that is committed. Only the
// group's leader can change the configuration.
func (g *Group) AddNonvoter(id, address string) error {
	return g.changeServers(func(r *raft.Raft) raft.IndexFuture {
		return r.AddNonvoter(raft.ServerID(id), raft.ServerAddress(address), 0, changeTimeout)
	})
}

// Promote makes a server a voter; see AddNonvoter.
func (g *Group) Promote(id, address string) error {
	return g.changeServers(func(r *raft.Raft) raft.IndexFuture {
		return r.AddVoter(raft.ServerID(id), raft.ServerAddress(address), 0, changeTimeout)
	})
}

// Remove removes another server; see AddNonvoter. A leader must transfer its leadership instead of removing itself. If only its own
// log contained the removal, it would have the newest log but could not start an election.
func (g *Group) Remove(id string) error {
	if raft.ServerID(id) == g.n.serverID() {
		return fmt.Errorf("remove node %d from Raft group %d: a leader does not remove itself; transfer the leadership first", g.n.cfg.NodeID, g.ID)
	}
	return g.changeServers(func(r *raft.Raft) raft.IndexFuture {
		return r.RemoveServer(raft.ServerID(id), 0, changeTimeout)
	})
}

func (g *Group) changeServers(f func(*raft.Raft) raft.IndexFuture) error {
	r := g.Raft()
	if r == nil || g.Leading.Get() == nil {
		return proposer.ErrNotLeader
	}
	if err := g.transfers.gate.pass(g.n.life.ctx, func() raft.Future { return f(r) }).Error(); err != nil {
		return fmt.Errorf("change the members of Raft group %d: %w", g.ID, err)
	}
	return nil
}

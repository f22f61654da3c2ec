package migrate

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"lockstep/internal/admin"
	"lockstep/internal/adopt/leaving"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/watch"
)

// memberReport is what a forced departure finds out about another member.
type memberReport struct {
	// unreachable is why nothing is known. The member may be lost, or may serve behind a firewall.
	unreachable error
	// obstacle is why the broker must not be kept.
	obstacle error
	stage    leaving.Stage
}

// adminsOf returns the members' admin addresses. They come from a topic, so they never get the token without TLS if this node has it.
func (l *departure) adminsOf(members []standalone.Member) map[int32]string {
	admins := make(map[int32]string)
	for _, m := range members {
		admins[m.ID] = admin.RegisteredURL(m.Admin)
		if l.Config.Admin.TLS.Enabled() {
			admins[m.ID] = admin.TLSScheme + hostPort(m.Admin)
		}
	}
	return admins
}

func hostPort(addr string) string {
	if _, rest, found := strings.Cut(addr, "://"); found {
		return rest
	}
	return addr
}

func (l *departure) others() []int32 {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(l.admins)), func(id int32) bool { return id == l.self() })
}

// askMembers returns the reports of all other members, and the first obstacle.
func (l *departure) askMembers(ctx context.Context, members []standalone.Member) (map[int32]memberReport, error) {
	raft := make(map[int32]string)
	for _, m := range members {
		raft[m.ID] = m.Raft
	}

	reports := watch.Gather(l.others(), func(id int32) memberReport { return l.askMember(ctx, id, raft[id]) })
	for _, id := range l.others() {
		if reports[id].obstacle != nil {
			return nil, reports[id].obstacle
		}
	}
	return reports, nil
}

// askMember tries the Raft port too, if it is known, because a firewall often admits only that.
func (l *departure) askMember(ctx context.Context, id int32, raft string) memberReport {
	addr := l.admins[id]
	st, _, err := l.Client.Status(ctx, addr)
	if err == nil && st.ClusterID != l.Config.Cluster.ID {
		return memberReport{unreachable: fmt.Errorf("%s belongs to another cluster", addr)}
	}
	if err == nil && st.NodeID != id {
		err = fmt.Errorf("%s belongs to node %d", addr, st.NodeID)
		addr = ""
	}

	var node admin.LeaveStatus
	if err == nil {
		node, err = l.Client.LeaveStatus(ctx, addr)
	}
	if err == nil {
		return memberReport{stage: node.Stage, obstacle: l.whyNotEnded(&st, node)}
	}

	if addr == l.admins[l.self()] { // all nodes may have the same loopback address
		addr = ""
	}
	if accepts(ctx, hostPort(addr)) || accepts(ctx, raft) {
		return memberReport{obstacle: fmt.Errorf("node %d runs, and may serve clients, but it cannot be asked (%s): remove that cause, or stop that node",
			id, err.Error())}
	}
	return memberReport{unreachable: err}
}

// whyNotEnded returns nil if a member that responds is known not to serve.
func (l *departure) whyNotEnded(st *status.Cluster, node admin.LeaveStatus) error {
	if node.Stage != leaving.Open && node.Kept != l.self() {
		return fmt.Errorf("the broker of node %d is the one that is kept: run the command on that machine", node.Kept)
	}
	if node.Stage != leaving.Open {
		return nil
	}

	// A majority may be between two leaders, as just after this machine's node has failed.
	running := 0
	for _, n := range st.Nodes {
		if n.Alive && n.Problem == "" && n.ID != l.self() {
			running++
		}
	}
	if !hasLeader(st) && !l.isMajority(running) {
		return nil
	}
	return fmt.Errorf("node %d still serves clients, and has records that this broker would lack: repair this machine's node as "+
		"docs/operating/lost-machine.md says, or run lockstep members remove %d and keep another broker", st.NodeID, l.self())
}

func (l *departure) isMajority(nodes int) bool { return nodes > len(l.admins)/2 }

func hasLeader(st *status.Cluster) bool {
	return slices.ContainsFunc(st.Groups, func(g status.Group) bool { return g.Leader != 0 })
}

// accepts reports whether a process listens at an address, even one that hangs.
func accepts(ctx context.Context, addr string) bool {
	if addr == "" {
		return false
	}
	conn, err := (&net.Dialer{Timeout: clientTimeout}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return false
	}
	_ = conn.Close() // nothing was sent
	return true
}

// closeIfIdle prepares a member of a forced departure for being told that it has left. One that serves stays open, and so refuses that.
func (l *departure) closeIfIdle(ctx context.Context, id int32) error {
	r := l.askMember(ctx, id, "")
	if r.stage != leaving.Open || r.obstacle != nil {
		return r.unreachable
	}
	return l.Client.SetStage(ctx, l.admins[id], id, leaving.State{Stage: leaving.Closed, Kept: l.self()}, true)
}

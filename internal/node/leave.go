package node

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"syscall"

	"lockstep/internal/admin"
	"lockstep/internal/adopt"
	"lockstep/internal/adopt/leaving"
)

// leaver implements admin.Leaver.
type leaver struct {
	stage *leaving.Switch
	node  *Node // nil on a witness

	// mu is held while the broker is made ready to be kept. The node must stay closed from the first check to the decision.
	mu sync.Mutex
}

func (l *leaver) Status() admin.LeaveStatus {
	state := l.stage.State()
	status := admin.LeaveStatus{Stage: state.Stage, Kept: state.Kept}
	if l.node == nil || state.Stage != leaving.Open {
		return status
	}

	clients := l.node.proxy.Clients()
	status.JustOpened = clients.JustOpened
	for _, c := range clients.Known {
		status.Clients = append(status.Clients, admin.KnownClient(c))
	}
	return status
}

func (l *leaver) SetStage(ctx context.Context, next leaving.State, disconnect bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	if next.Stage == leaving.Left {
		l.stage.NoticeForced()
	}
	isKept := l.node != nil && l.node.cfg.Node.ID == next.Kept
	if isKept && next.Stage == leaving.Left && l.stage.State().Stage != leaving.Left {
		return fmt.Errorf("the broker of node %d is not ready to be kept: run lockstep leave --keep-this-broker on its machine", next.Kept)
	}
	if l.node == nil || next.Stage != leaving.Closed {
		return l.stage.Set(next)
	}
	return l.close(ctx, next, disconnect)
}

// close counts the clients twice. The first count spares them the interruption, and the second finds one that has come in between.
func (l *leaver) close(ctx context.Context, closed leaving.State, disconnect bool) error {
	mustBeIdle := !disconnect && l.stage.State().Stage == leaving.Open
	if mustBeIdle && !l.node.proxy.Clients().HaveStopped() {
		return admin.ErrHasClients
	}

	if err := l.stage.Set(closed); err != nil {
		return err
	}
	l.node.proxy.DisconnectClients(ctx)

	if mustBeIdle && !l.node.proxy.Clients().HaveStopped() {
		return cmp.Or(l.stage.Set(leaving.State{Stage: leaving.Open, Kept: closed.Kept}), admin.ErrHasClients)
	}
	return nil
}

func (l *leaver) CheckBroker(ctx context.Context, clientsStopped bool) adopt.LeaveReport {
	if clientsStopped {
		return l.node.parts.Adopter.CheckLeave(ctx, l.node.applier.AwaitAll)
	}
	return l.node.parts.Adopter.CheckLeave(ctx, nil)
}

func (l *leaver) StopIfLeft() { l.stage.Stop() }

func (l *leaver) KeepBroker(ctx context.Context) adopt.LeaveReport {
	l.mu.Lock()
	defer l.mu.Unlock()

	n := l.node
	state := l.stage.State()
	if state.Stage != leaving.Closed || state.Kept != n.cfg.Node.ID {
		return adopt.LeaveReport{Error: "the node is not closed to clients: run lockstep leave --keep-this-broker"}
	}
	for _, g := range n.raft.Groups() {
		if n.parts.Monitor.Away(g) {
			return adopt.LeaveReport{Error: fmt.Sprintf("the broker does not have the partitions of Raft group %d: keep another broker", g.ID)}
		}
	}

	r := n.parts.Adopter.LeaveForGood(ctx, n.applier.AwaitAll)
	if !r.IsComplete() {
		return r
	}

	// Kafka does not fsync, and no Raft log will bring back what the broker loses in a power cut from now on.
	syscall.Sync()
	state.Stage = leaving.Left
	state.HandBack = true
	if err := l.stage.Set(state); err != nil {
		r.Error = err.Error()
	}
	return r
}

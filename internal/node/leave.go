package node

import (
	"context"
	"fmt"
	"sync"
	"syscall"

	"lockstep/internal/adopt"
	"lockstep/internal/node/leaving"
)

// leaver implements admin.Leaver.
type leaver struct {
	stage *leaving.Switch
	node  *Node // nil on a witness

	// mu is held while the broker is made ready to be kept. The node must stay closed from the first check to the decision.
	mu sync.Mutex
}

func (l *leaver) SetStage(ctx context.Context, next leaving.State) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	isKept := l.node != nil && l.node.cfg.Node.ID == next.Kept
	if isKept && next.Stage == leaving.Left && l.stage.State().Stage != leaving.Left {
		return fmt.Errorf("the broker of node %d is not ready to be kept: run lockstep leave --keep-this-broker on its machine", next.Kept)
	}
	if err := l.stage.Set(next); err != nil {
		return err
	}

	if l.node != nil && next.Stage == leaving.Closed {
		l.node.proxy.DisconnectClients(ctx)
	}
	return nil
}

func (l *leaver) StopIfLeft() { l.stage.Stop() }

func (l *leaver) KeepBroker(ctx context.Context) adopt.LeaveReport {
	l.mu.Lock()
	defer l.mu.Unlock()

	n, state := l.node, l.stage.State()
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
	if err := l.stage.Set(state); err != nil {
		r.Error = err.Error()
	}
	return r
}

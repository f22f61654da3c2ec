package raftnode

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/raft/proposer"
	"lockstep/transport"
)

// maxCommandBytes is above every raft.max_entry_bytes, and well below what the transport and the
// log stores take.
const maxCommandBytes = 32 << 20

// checkCommand rejects a command that would crash the nodes. Once in the log, it would crash them again at every start.
func checkCommand(cmd fsm.Command) error {
	if cmd.Size() > maxCommandBytes {
		return fmt.Errorf("it has %d bytes, more than %d", cmd.Size(), maxCommandBytes)
	}
	if cmd.Kind == fsm.KindAppend || cmd.Kind == fsm.KindAppendInTransaction { // the proxy has checked the batch
		return nil
	}
	return fsm.CheckReadable(cmd)
}

// refusal is the result of a command that is not proposed because of err.
func (g *Group) refusal(cmd fsm.Command, err error) fsm.Result {
	g.log.Warn("refused a command that this build could not apply", "kind", cmd.Kind, "error", err)
	return fsm.Result{Kind: cmd.Kind, Verdict: fsm.Rejected, Code: kerr.InvalidRequest.Code,
		Message: fmt.Sprintf("node %d cannot accept the command for Raft group %d: %v", g.n.cfg.NodeID, g.ID, err)}
}

// wireResult is the part of an fsm.Result that is sent between nodes.
type wireResult struct {
	Verdict  fsm.Verdict     `json:"v"`
	Code     int16           `json:"c,omitempty"`
	Message  string          `json:"m,omitempty"`
	Topic    uint64          `json:"t,omitempty"`
	FirstN   int64           `json:"n,omitempty"`
	Revision uint64          `json:"r,omitempty"`
	Codes    []int16         `json:"k,omitempty"`
	LogEnds  map[int32]int64 `json:"e,omitempty"`
	// NotLeader: the command was certainly not proposed.
	NotLeader bool `json:"x,omitempty"`
}

// Submit proposes a control command on the group's leader and returns the result. It tries
// again with the next leader while the command was certainly not proposed. After
// proposer.ErrUnknownOutcome the command may have been committed.
func (n *Node) Submit(ctx context.Context, group uint32, cmd fsm.Command) (fsm.Result, error) {
	g := n.Group(group)
	if g == nil {
		return fsm.Result{}, fmt.Errorf("there is no Raft group %d", group)
	}
	for {
		leader, leaderChanged := g.Leader.Changed()
		leading, leadingChanged := g.Leading.Changed()
		res, err := n.submitTo(ctx, g, leader, leading != nil, cmd)
		if !errors.Is(err, proposer.ErrNotLeader) {
			return res, err
		}
		// The leader is not known, not reached or not ready. Try again when that changes, at
		// the latest after a heartbeat timeout.
		select {
		case <-leaderChanged:
		case <-leadingChanged:
		case <-time.After(n.cfg.Timing.HeartbeatTimeout):
		case <-ctx.Done():
			return fsm.Result{}, fmt.Errorf("Raft group %d has no leader that can be reached: %w", group, proposer.ErrNotLeader)
		case <-n.life.ctx.Done():
			return fsm.Result{}, proposer.ErrStopped
		}
	}
}

func (n *Node) submitTo(ctx context.Context, g *Group, leader int32, leading bool, cmd fsm.Command) (fsm.Result, error) {
	switch {
	case leading:
		return g.commitForAll(ctx, cmd)
	case leader == 0 || leader == n.cfg.NodeID:
		return fsm.Result{}, proposer.ErrNotLeader
	}
	payload := binary.BigEndian.AppendUint32(nil, g.ID)
	payload = append(payload, fsm.EncodeEntry(0, []fsm.Command{cmd})...)
	response, err := n.transport.Call(ctx, leader, transport.MethodSubmit, payload)
	switch {
	case errors.Is(err, transport.ErrTooLarge): // a retry would fail too
		return g.refusal(cmd, err), nil
	case errors.Is(err, transport.ErrNotSent):
		return fsm.Result{}, proposer.ErrNotLeader
	case err != nil:
		return fsm.Result{}, errors.Join(proposer.ErrUnknownOutcome, err)
	}
	var v wireResult
	if err := json.Unmarshal(response, &v); err != nil {
		return fsm.Result{}, errors.Join(proposer.ErrUnknownOutcome, err)
	}
	if v.NotLeader {
		return fsm.Result{}, proposer.ErrNotLeader
	}
	return fsm.Result{Kind: cmd.Kind, Verdict: v.Verdict, Code: v.Code, Message: v.Message, Topic: v.Topic, FirstProducerID: v.FirstN,
		Revision: v.Revision, Codes: v.Codes, Closed: fsm.CloseResult{LogEnds: v.LogEnds}}, nil
}

// ProposeAndWait proposes on this node only, and waits for the result. After
// proposer.ErrUnknownOutcome the command may have been committed.
func (g *Group) ProposeAndWait(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	f := proposer.NewFuture()
	g.Propose(cmd, f.Complete)
	return f.Wait(ctx)
}

// commitForAll is ProposeAndWait for a command whose effect other nodes wait for.
func (g *Group) commitForAll(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	result, err := g.ProposeAndWait(ctx, cmd)
	if err == nil {
		g.SendCommit()
	}
	return result, err
}

// SendCommit tells the followers what is committed, if this node leads. They would otherwise learn it with the next entry, or after
// raft.commit_timeout. Records and committed offsets do without it, because it costs one more request to each follower.
func (g *Group) SendCommit() {
	if i := g.running.Load(); i != nil {
		i.trans.SendCommit()
	}
}

// isAwaited reports whether somebody may wait for a follower to apply an entry. Where nodes have racks, consumers read from followers.
func (g *Group) isAwaited(e *raft.Log) bool {
	return g.n.cfg.Self.Rack != "" || e.Type != raft.LogCommand || !fsm.HasOnlyRecords(e.Data)
}

// handleSubmit serves transport.MethodSubmit.
func (n *Node) handleSubmit(ctx context.Context, from transport.Hello, payload []byte) ([]byte, error) {
	if err := n.Admit(from, true); err != nil {
		n.log.Debug("a submit is not admitted", "node", from.NodeID, "error", err)
		return json.Marshal(wireResult{NotLeader: true})
	}
	if len(payload) < 4 {
		return nil, errors.New("a submit needs a group")
	}
	g := n.Group(binary.BigEndian.Uint32(payload))
	if g == nil {
		return nil, errors.New("no such Raft group")
	}
	_, cmds, err := fsm.DecodeEntry(payload[4:])
	if err != nil || len(cmds) != 1 || cmds[0].Kind.OfPartition() {
		return nil, errors.New("a submit carries one control command")
	}
	r, err := g.commitForAll(ctx, cmds[0])
	switch {
	case errors.Is(err, proposer.ErrNotLeader), errors.Is(err, proposer.ErrStopped):
		return json.Marshal(wireResult{NotLeader: true})
	case err != nil:
		return nil, err
	}
	return json.Marshal(wireResult{Verdict: r.Verdict, Code: r.Code, Message: r.Message, Topic: r.Topic, FirstN: r.FirstProducerID,
		Revision: r.Revision, Codes: r.Codes, LogEnds: r.Closed.LogEnds})
}

package transport

import (
	"io"
	"testing"

	"github.com/hashicorp/raft"
)

// bareTransport is a raft.Transport without any filter, with which tests play Raft or run it.
type bareTransport struct {
	*GroupTransport
	requests chan raft.RPC
}

func (n *testNode) openRaft(group uint32) (*bareTransport, error) {
	requests := make(chan raft.RPC)
	g, err := n.RaftTransport(group, n.log, func(req any, snapshot io.Reader, _ *Hello) (any, error) {
		responses := make(chan raft.RPCResponse, 1)
		select {
		case requests <- raft.RPC{Command: req, Reader: snapshot, RespChan: responses}:
		case <-n.ctx.Done():
			return nil, raft.ErrTransportShutdown
		}
		select {
		case r := <-responses:
			return r.Response, r.Error
		case <-n.ctx.Done():
			return nil, raft.ErrTransportShutdown
		}
	})
	return &bareTransport{g, requests}, err
}

func openGroup(t *testing.T, n *testNode) *bareTransport {
	t.Helper()
	g, err := n.openRaft(0)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func (b *bareTransport) call(id raft.ServerID, at raft.ServerAddress, req, resp any, snapshot io.Reader) error {
	_, err := b.Call(b.ctx, raft.Server{ID: id, Address: at}, req, resp, snapshot)
	return err
}

func (b *bareTransport) AppendEntries(id raft.ServerID, at raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return b.call(id, at, req, resp, nil)
}

func (b *bareTransport) RequestVote(id raft.ServerID, at raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return b.call(id, at, req, resp, nil)
}

func (b *bareTransport) RequestPreVote(id raft.ServerID, at raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return b.call(id, at, req, resp, nil)
}

func (b *bareTransport) InstallSnapshot(id raft.ServerID, at raft.ServerAddress, req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return b.call(id, at, req, resp, data)
}

func (b *bareTransport) TimeoutNow(id raft.ServerID, at raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return b.call(id, at, &TimeoutNowRequest{RPCHeader: req.RPCHeader}, resp, nil)
}

func (*bareTransport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (b *bareTransport) Consumer() <-chan raft.RPC                              { return b.requests }
func (*bareTransport) EncodePeer(_ raft.ServerID, at raft.ServerAddress) []byte { return []byte(at) }
func (*bareTransport) DecodePeer(name []byte) raft.ServerAddress                { return raft.ServerAddress(name) }
func (*bareTransport) SetHeartbeatHandler(func(raft.RPC))                       {}

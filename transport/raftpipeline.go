package transport

import (
	"fmt"
	"runtime"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/transport/pipeline"
)

// UsePipelines lets Raft send entries without waiting for earlier responses. Call it before Raft starts.
func (g *GroupTransport) UsePipelines(cfg pipeline.Config) { g.pipelines = pipeline.NewLeader(cfg) }

// SendAhead is pipeline.Leader.SendAhead. It needs UsePipelines.
func (g *GroupTransport) SendAhead(entries []*raft.Log, commit uint64) {
	g.pipelines.SendAhead(entries, commit)
	runtime.Gosched() // with GOMAXPROCS 1, send before the local write: replication takes longer
}

// AppendEntriesPipeline implements raft.Transport.
func (g *GroupTransport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	if g.pipelines == nil {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	p, err := g.peer(id, target)
	if err != nil {
		return nil, fmt.Errorf("open an append pipeline: %w", err)
	}
	return g.pipelines.Open(p.target.node, appendStream{p, g}), nil
}

// appendStream implements pipeline.Stream.
type appendStream struct {
	*raftPeer
	g *GroupTransport
}

// Send implements pipeline.Stream.
func (s appendStream) Send(req *raft.AppendEntriesRequest) error {
	s.g.awaitMainLoop()
	return s.write(req)
}

// Receive implements pipeline.Stream.
func (s appendStream) Receive(req *raft.AppendEntriesRequest, asked time.Time, resp *raft.AppendEntriesResponse) error {
	if err := s.read(resp, raftTimeout); err != nil {
		return err
	}
	s.g.confirmed.note(s.target.node, asked, s.lease, req, resp)
	s.g.stored.note(s.target.node, req, resp)
	return nil
}

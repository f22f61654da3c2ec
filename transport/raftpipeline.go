package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/watch"
)

// raftPipeline sends AppendEntries without waiting for earlier answers. sent has no buffer,
// so two requests are on their way, as with raft.DefaultMaxRPCsInFlight. The memory budget
// counts on that.
//
// In hashicorp/raft 1.8.0 the goroutine that reads answers ends at the first bad one, while
// the sender may wait for room in the pipeline. So the pipeline closes itself at a bad answer:
// otherwise the sender would wait for ever, and the follower would get no more entries.
type raftPipeline struct {
	peer      *raftPeer
	stored    StoredFunc
	confirmed *confirmations
	sent      chan *raftFuture
	answered  chan raft.AppendFuture
	done      chan struct{}
	once      sync.Once
}

// AppendEntries implements raft.AppendPipeline. One goroutine calls it.
func (p *raftPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if watch.Closed(p.done) {
		return nil, raft.ErrPipelineShutdown
	}
	f := &raftFuture{start: time.Now(), req: args, resp: resp, done: make(chan struct{})}
	err := p.peer.SetWriteDeadline(f.start.Add(raftTimeout))
	if err == nil {
		err = p.peer.write(args)
	}
	if err != nil {
		_ = p.Close()
		return nil, err
	}
	select {
	case p.sent <- f:
		return f, nil
	case <-p.done:
		return nil, raft.ErrPipelineShutdown
	}
}

// read delivers the answers in the order of the requests. Raft counts every answer that it
// gets as a contact with the follower, so it gets none that never came.
func (p *raftPipeline) read() {
	defer func() { _ = p.Close() }()
	for {
		var f *raftFuture
		select {
		case f = <-p.sent:
		case <-p.done:
			return
		}
		f.err = p.peer.SetReadDeadline(time.Now().Add(raftTimeout))
		if f.err == nil {
			f.err = readRaftAnswer(p.peer.r, f.resp)
		}
		close(f.done)
		if f.err != nil {
			return
		}
		p.confirmed.note(p.peer.target.node, f.start, f.req, f.resp)
		p.stored.note(p.peer.target.node, f.req, f.resp)
		select {
		case p.answered <- f:
		case <-p.done:
			return
		}
		if !f.resp.Success {
			return
		}
	}
}

// Consumer implements raft.AppendPipeline.
func (p *raftPipeline) Consumer() <-chan raft.AppendFuture { return p.answered }

// Close implements raft.AppendPipeline. It is idempotent.
func (p *raftPipeline) Close() error {
	p.once.Do(func() {
		close(p.done)
		_ = p.peer.Close()
	})
	return nil
}

// raftFuture is a request in a pipeline. err and resp may be read when done is closed.
type raftFuture struct {
	start time.Time
	req   *raft.AppendEntriesRequest
	resp  *raft.AppendEntriesResponse
	err   error
	done  chan struct{}
}

// Error implements raft.Future: it waits for the answer.
func (f *raftFuture) Error() error {
	<-f.done
	return f.err
}

// Start implements raft.AppendFuture.
func (f *raftFuture) Start() time.Time { return f.start }

// Request implements raft.AppendFuture.
func (f *raftFuture) Request() *raft.AppendEntriesRequest { return f.req }

// Response implements raft.AppendFuture.
func (f *raftFuture) Response() *raft.AppendEntriesResponse { return f.resp }

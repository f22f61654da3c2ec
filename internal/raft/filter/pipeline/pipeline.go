package pipeline

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/watch"
)

// Stream is a connection to a follower. One goroutine sends, and another receives the responses in the
// same order. Close ends both.
type Stream interface {
	Send(req *raft.AppendEntriesRequest) error
	// Receive reads the response to req, which was sent after asked.
	Receive(req *raft.AppendEntriesRequest, asked time.Time, resp *raft.AppendEntriesResponse) error
	Close() error
}

const (
	// freshFor is how long a cached response may be given to Raft, which counts it as contact with the follower at that moment.
	freshFor = 50 * time.Millisecond
	// repeatCommitAfter is how long an idle follower is trusted to remember the commit index. It may restart without any request
	// failing: a heartbeat that opens a new connection succeeds.
	repeatCommitAfter = time.Second
	// fullBytes is a request size that amortizes an fsync. A follower with that much queued gets no entries ahead of Raft.
	fullBytes = 64 << 10
)

// Pipeline implements raft.AppendPipeline. At most two requests are in flight, as with raft.DefaultMaxRPCsInFlight. The memory
// budget depends on this limit.
//
// In hashicorp/raft 1.7.3 the goroutine that reads responses ends at the first bad one, while the sender
// may wait for room in the pipeline. So the pipeline closes itself at a bad response: otherwise the sender
// would wait for ever, and the follower would get no more entries.
type Pipeline struct {
	leader    *Leader
	node      int32
	stream    Stream
	wake      chan struct{} // wakes write
	room      chan struct{} // wakes AppendEntries
	sent      chan request  // from write to read; no buffer
	responded chan raft.AppendFuture
	done      chan struct{}

	// Guarded by leader.mu.
	next        raft.AppendEntriesRequest // what is queued; its Term is 0 before Raft's first request
	queuedBytes int
	due         bool   // next is sent even without entries
	taken       uint64 // the number of requests taken from the queue
	sentCommit  uint64 // the last commit index that the follower could use; 0: the follower may have forgotten it
	shown       shownCommit
	reported    uint64   // Raft knows that the follower has the log up to here
	response    response // the newest
	waiting     []*future
}

// request is an AppendEntries request as it is sent to the follower.
type request struct {
	*raft.AppendEntriesRequest
	number uint64 // from 1
	at     time.Time
}

type response struct {
	raft.AppendEntriesResponse
	number uint64 // of the request
	stored uint64 // with Success: the follower has the log up to here
	at     time.Time
}

func newPipeline(l *Leader, node int32, s Stream) *Pipeline {
	return &Pipeline{leader: l, node: node, stream: s, wake: make(chan struct{}, 1), room: make(chan struct{}, 1),
		sent: make(chan request), responded: make(chan raft.AppendFuture, 64+4*l.cfg.MaxEntries), done: make(chan struct{})}
}

func lastIndex(req *raft.AppendEntriesRequest) uint64 {
	return req.PrevLogEntry + uint64(len(req.Entries))
}

// AppendEntries implements raft.AppendPipeline. One goroutine calls it, with requests of one term that
// follow each other. Raft never gets the future of an empty request that is not sent.
func (p *Pipeline) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.leader.fill(p.node, req)
	f := &future{start: time.Now(), req: req, resp: resp, done: make(chan struct{})}
	// Block for a configuration change, because Raft may close the pipeline right after removing the follower. Block for an empty
	// request too, so that they do not pile up behind a follower that is slow.
	awaited := len(req.Entries) == 0 || slices.ContainsFunc(req.Entries, func(e *raft.Log) bool { return e.Type == raft.LogConfiguration })
	mu := &p.leader.mu
	mu.Lock()
	defer mu.Unlock()
	if watch.Closed(p.done) {
		return nil, raft.ErrPipelineShutdown
	}
	p.accept(f)
	for awaited && len(p.waiting) > 0 || p.backlogFull() {
		mu.Unlock()
		select {
		case <-p.room:
		case <-p.done:
		}
		mu.Lock()
	}
	if f.err != nil {
		return nil, f.err
	}
	return f, nil
}

// accept queues the request's entries that were not already sent ahead of Raft. It completes the future immediately if the
// follower has already responded.
func (p *Pipeline) accept(f *future) {
	req := f.req
	if p.next.Term == 0 {
		p.next = *req
		p.reported = req.PrevLogEntry
		p.next.Entries = nil
	}
	// Raft repeats the commit index after each raft.commit_timeout, also if the follower has it.
	hasCommit := p.sentCommit > 0 && p.sentCommit >= req.LeaderCommitIndex && f.start.Sub(p.response.at) < repeatCommitAfter
	if len(req.Entries) == 0 && len(p.waiting) == 0 && hasCommit {
		f.finish(p.response.AppendEntriesResponse, nil)
		return
	}
	if len(req.Entries) == 0 || p.response.stored >= lastIndex(req) && f.start.Sub(p.response.at) > freshFor {
		f.after = p.taken
		p.due = true
		watch.Signal(p.wake)
	}
	p.waiting = append(p.waiting, f)
	p.queue(req.Entries, req.LeaderCommitIndex)
	p.report()
}

// queue appends the entries that directly follow the queued or sent entries, and ignores all others.
func (p *Pipeline) queue(entries []*raft.Log, commit uint64) {
	p.next.LeaderCommitIndex = max(p.next.LeaderCommitIndex, commit)
	had := len(p.next.Entries)
	for _, e := range entries {
		if e.Index == lastIndex(&p.next)+1 {
			p.next.Entries = append(p.next.Entries, e)
			p.queuedBytes += len(e.Data)
		}
	}
	if len(p.next.Entries) > had {
		watch.Signal(p.wake)
	}
}

// backlogFull reports whether Raft's pending requests, except the newest, are so large that it must wait.
func (p *Pipeline) backlogFull() bool {
	entries := 0
	bytes := 0
	for _, f := range p.waiting[:max(len(p.waiting)-1, 0)] {
		entries += len(f.req.Entries)
		bytes += f.bytes()
	}
	return entries > p.leader.cfg.MaxEntries || bytes >= 4*fullBytes
}

// report completes the requests of Raft that the follower's newest response covers.
func (p *Pipeline) report() {
	for len(p.waiting) > 0 {
		f := p.waiting[0]
		if p.response.number == 0 || p.response.Success && (p.response.stored < lastIndex(f.req) || p.response.number <= f.after) {
			return
		}
		p.waiting[0] = nil
		p.waiting = p.waiting[1:]
		p.reported = lastIndex(f.req)
		f.finish(p.response.AppendEntriesResponse, nil)
		watch.Signal(p.room)
		select {
		case p.responded <- f:
		default: // Raft has stopped reading responses
			p.end()
		}
		if !p.response.Success {
			return
		}
	}
}

// write sends what is queued.
func (p *Pipeline) write() {
	defer func() { _ = p.Close() }()
	for {
		r, ok := p.take()
		if !ok {
			select {
			case <-p.wake:
			case <-p.done:
				return
			}
			continue
		}
		if p.stream.Send(r.AppendEntriesRequest) != nil {
			return
		}
		select {
		case p.sent <- r:
		case <-p.done:
			return
		}
	}
}

// take returns the next request, if there is one.
func (p *Pipeline) take() (r request, ok bool) {
	p.leader.mu.Lock()
	defer p.leader.mu.Unlock()
	if len(p.next.Entries) == 0 && !p.due {
		return r, false
	}
	req := p.leader.cut(&p.next, p.reported+p.leader.commitAhead())
	now := time.Now()
	req.LeaderCommitIndex = p.commitFor(&req, now)
	p.next.Entries = slices.Clone(p.next.Entries)
	for _, e := range req.Entries {
		p.queuedBytes -= len(e.Data)
	}
	p.due = p.due && len(p.next.Entries) > 0
	p.taken++
	p.sentCommit = min(req.LeaderCommitIndex, lastIndex(&req))
	return request{&req, p.taken, now}, true
}

// read receives the follower's responses.
func (p *Pipeline) read() {
	defer func() { _ = p.Close() }()
	for {
		select {
		case r := <-p.sent:
			var resp raft.AppendEntriesResponse
			if p.stream.Receive(r.AppendEntriesRequest, r.at, &resp) != nil {
				return
			}
			p.noteResponse(r, resp)
			if !resp.Success {
				return
			}
		case <-p.done:
			return
		}
	}
}

func (p *Pipeline) noteResponse(r request, resp raft.AppendEntriesResponse) {
	p.leader.mu.Lock()
	defer p.leader.mu.Unlock()
	p.response = response{resp, r.number, lastIndex(r.AppendEntriesRequest), time.Now()}
	p.report()
	if !resp.Success {
		p.end()
	}
}

// Consumer implements raft.AppendPipeline. It yields only real responses, because Raft counts each as contact with the follower.
func (p *Pipeline) Consumer() <-chan raft.AppendFuture { return p.responded }

// Close implements raft.AppendPipeline. It is idempotent.
func (p *Pipeline) Close() error {
	p.leader.mu.Lock()
	p.end()
	p.leader.mu.Unlock()
	_ = p.stream.Close() // it has nothing to flush
	return nil
}

// end fails the pending requests. write or read then closes the stream.
func (p *Pipeline) end() {
	if watch.Closed(p.done) {
		return
	}
	close(p.done)
	for _, f := range p.waiting {
		f.finish(raft.AppendEntriesResponse{}, raft.ErrPipelineShutdown)
	}
	p.waiting = nil
	p.leader.remove(p)
}

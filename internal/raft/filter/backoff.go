package filter

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/transport"
)

// backoffLimit keeps this invariant: a follower that returns gets entries as soon as a heartbeat reaches it.
//
// The library doubles its backoff after every failed request, up to 10 s, so a follower that returns after half a minute would get
// no entries for that long. So a request to a server that cannot be dialed does not fail. It waits until another request reaches
// the server, and is then sent again. Raft learns of the failure only when the server has been removed, or the term has ended.
type backoffLimit struct {
	passAll
	t *Transport

	mu          sync.Mutex // guards absent
	unreachable map[int32]*dialFailures
}

const (
	unreachableAfterDials = 8                     // consecutive failed dials
	redialInterval        = transport.RaftTimeout // unless another request reaches the server sooner
)

type dialFailures struct {
	dials int
	over  chan struct{}
}

func (f *backoffLimit) afterResponse(out *outgoing) error {
	f.noteDialed(transport.NodeOf(out.to.ID))
	return nil
}

func (f *backoffLimit) afterFailure(out *outgoing, err error) (sendAgain bool) {
	node := transport.NodeOf(out.to.ID)
	if !errors.Is(err, transport.ErrNotSent) {
		f.noteDialed(node)
		return false
	}

	dials, over := f.noteFailedDial(node)
	if dials < unreachableAfterDials || !causesBackoff(out.request) || !hasServer(f.t.servers(), out.to.ID) {
		return false
	}

	limit := time.NewTimer(redialInterval)
	defer limit.Stop()
	select {
	case <-over:
	case <-limit.C:
	case <-out.ctx.Done():
		return false
	}
	return true
}

func causesBackoff(request any) bool {
	if a, ok := request.(*raft.AppendEntriesRequest); ok {
		return !isHeartbeat(a)
	}
	_, ok := request.(*raft.InstallSnapshotRequest)
	return ok
}

func (f *backoffLimit) noteDialed(node int32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if a := f.unreachable[node]; a != nil {
		close(a.over)
		delete(f.unreachable, node)
	}
}

func (f *backoffLimit) noteFailedDial(node int32) (dials int, over <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()

	a := f.unreachable[node]
	if a == nil {
		a = &dialFailures{over: make(chan struct{})}
		f.unreachable[node] = a
	}
	a.dials++
	return a.dials, a.over
}

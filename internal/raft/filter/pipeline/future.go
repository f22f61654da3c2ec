package pipeline

import (
	"time"

	"github.com/hashicorp/raft"
)

// future tracks one AppendEntries request that Raft has made. err and resp may be read when done is closed.
type future struct {
	start time.Time
	req   *raft.AppendEntriesRequest
	after uint64 // only a response to a request with a higher number completes the future
	resp  *raft.AppendEntriesResponse
	err   error
	done  chan struct{}
}

func (f *future) finish(resp raft.AppendEntriesResponse, err error) {
	*f.resp = resp
	f.err = err
	close(f.done)
}

func (f *future) bytes() (n int) {
	for _, e := range f.req.Entries {
		n += len(e.Data)
	}
	return n
}

// Error implements raft.Future: it waits for the response.
func (f *future) Error() error {
	<-f.done
	return f.err
}

// Start implements raft.AppendFuture.
func (f *future) Start() time.Time { return f.start }

// Request implements raft.AppendFuture.
func (f *future) Request() *raft.AppendEntriesRequest { return f.req }

// Response implements raft.AppendFuture.
func (f *future) Response() *raft.AppendEntriesResponse { return f.resp }

package transport

import (
	"context"
	"errors"
	"io"
	"testing"

	"github.com/hashicorp/raft"
)

// raftPair returns the Raft transports of two nodes.
func raftPair(t *testing.T, change ...func(*Config)) (from, to *bareTransport, at raft.ServerAddress) {
	t.Helper()
	x, y := pair(t, change...)
	serveAll(t, x, y)
	return openGroup(t, x), openGroup(t, y), raft.ServerAddress(y.Addr().String())
}

func TestRaftCallEndsWithItsContext(t *testing.T) {
	from, to, _ := raftPair(t)
	ctx, cancel := context.WithCancel(from.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := from.Call(ctx, raft.Server{ID: "2"}, &raft.RequestVoteRequest{}, new(raft.RequestVoteResponse), nil)
		ended <- err
	}()

	within(t, to.Consumer(), "the request")
	cancel()
	if err := within(t, ended, "the call"); err == nil || errors.Is(err, ErrNotSent) {
		t.Errorf("a request that has arrived ends with %v", err)
	}
}

// The receiver may read less of a snapshot than was sent. The rest is not taken for the next
// request.
func TestRaftSnapshotIsStreamed(t *testing.T) {
	from, to, at := raftPair(t)
	const size = 3 << 20
	for _, reads := range []int64{size, 1000, 0} {
		got := make(chan int64, 1)
		go func() {
			rpc := <-to.Consumer()
			n, _ := readAtMost(rpc.Reader, reads)
			got <- n
			rpc.Respond(&raft.InstallSnapshotResponse{Success: reads == size}, nil)
		}()
		var resp raft.InstallSnapshotResponse
		if err := from.InstallSnapshot("2", at, &raft.InstallSnapshotRequest{Term: 1, Size: size}, &resp, zeros{}); err != nil {
			t.Fatalf("a reader of %d bytes: %v", reads, err)
		}
		if n := within(t, got, "the snapshot"); n != reads || resp.Success != (reads == size) {
			t.Errorf("%d bytes of %d were read, answered %v", n, reads, resp.Success)
		}
	}
	short := io.LimitReader(zeros{}, size-1)
	if err := from.InstallSnapshot("2", at, &raft.InstallSnapshotRequest{Term: 1, Size: size}, &raft.InstallSnapshotResponse{}, short); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("a snapshot that is shorter than it says: %v", err)
	}
	cut := within(t, to.Consumer(), "the head of the short snapshot")
	if n, _ := io.Copy(io.Discard, cut.Reader); n >= size { // Raft checks the size, too
		t.Errorf("%d bytes were read of a snapshot whose stream ended", n)
	}
	cut.Respond(&raft.InstallSnapshotResponse{}, nil)
	go func() { rpc := <-to.Consumer(); rpc.Respond(&raft.TimeoutNowResponse{}, nil) }()
	if err := from.TimeoutNow("2", at, &raft.TimeoutNowRequest{}, &raft.TimeoutNowResponse{}); err != nil {
		t.Errorf("behind a snapshot: %v", err)
	}
}

// zeros is an endless snapshot.
type zeros struct{}

func (zeros) Read(b []byte) (int, error) {
	clear(b)
	return len(b), nil
}

func readAtMost(r io.Reader, n int64) (int64, error) {
	return io.Copy(io.Discard, io.LimitReader(r, n))
}

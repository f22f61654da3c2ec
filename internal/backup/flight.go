package backup

import (
	"context"

	"lockstep/internal/backup/format"
	"lockstep/internal/sys/watch"
)

// flight tracks the uploads in progress. They overlap, to hide the latency of a remote store.
type flight struct {
	u       *Uploader
	pending []*upload // the oldest first
}

type upload struct {
	object []byte
	done   chan struct{}
	err    error // set before done is closed
	cancel context.CancelFunc
}

// send starts an upload. A complete restore point waits for all earlier uploads, so it never appears without its ancestors.
func (f *flight) send(ctx context.Context, name format.Name, object []byte) error {
	beside := format.InFlight - 1
	if name.Complete {
		beside = 0
	}
	if err := f.await(beside); err != nil {
		return err
	}

	put := f.u.archive.Store.Put
	if name.Number == 1 {
		put = f.u.putFirst
	}

	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	up := &upload{object: object, done: make(chan struct{}), cancel: cancel}
	go func() {
		defer close(up.done)
		up.err = put(ctx, name.String(), object)
	}()
	f.pending = append(f.pending, up)
	return nil
}

// await returns when at most left objects are pending. It also collects those that are done anyway.
func (f *flight) await(left int) error {
	for len(f.pending) > left || len(f.pending) > 0 && watch.Closed(f.pending[0].done) {
		up := f.pending[0]
		<-up.done
		up.cancel()
		if f.pending[0], f.pending = nil, f.pending[1:]; up.err != nil {
			return up.err // the buffer is not reused: the store may still read it
		}
		f.u.uploaded.Add(int64(len(up.object)))
		f.u.writer.Reuse(up.object)
	}
	return nil
}

// abandon cancels all uploads, and waits for them.
func (f *flight) abandon() {
	for _, up := range f.pending {
		up.cancel()
	}
	for _, up := range f.pending {
		<-up.done
	}
	f.pending = nil
}

package backup

import (
	"context"

	"lockstep/internal/backup/format"
	"lockstep/internal/sys/watch"
)

// uploadQueue tracks the uploads in progress. They run concurrently, to hide the latency of a remote store.
type uploadQueue struct {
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
func (f *uploadQueue) send(ctx context.Context, name format.Name, object []byte) error {
	maxPending := format.MaxInFlight - 1
	if name.Complete {
		maxPending = 0
	}
	if err := f.await(maxPending); err != nil {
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

// await waits until at most maxPending uploads are pending. It also collects the uploads that have already finished.
func (f *uploadQueue) await(maxPending int) error {
	for len(f.pending) > maxPending || len(f.pending) > 0 && watch.Closed(f.pending[0].done) {
		up := f.pending[0]
		<-up.done
		up.cancel()
		f.pending[0] = nil
		f.pending = f.pending[1:]
		if up.err != nil {
			return up.err // the buffer is not reused: the store may still read it
		}
		f.u.uploadedBytes.Add(int64(len(up.object)))
		f.u.writer.Reuse(up.object)
	}
	return nil
}

// cancelAll cancels all uploads, and waits for them to return.
func (f *uploadQueue) cancelAll() {
	for _, up := range f.pending {
		up.cancel()
	}
	for _, up := range f.pending {
		<-up.done
	}
	f.pending = nil
}

package archive

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"sync"

	"golang.org/x/sync/semaphore"

	"lockstep/internal/backup/format"
	"lockstep/internal/backup/store"
)

// A remote store has high latency, so reads are prefetched concurrently.
const (
	maxConcurrentReads = 32
	prefetchBytes      = 16 << 20
	// checkPrefetchBytes lets Check use as many connections as the upload does, so that it can keep up with the upload.
	checkPrefetchBytes = 32 << 20
	// unpackedBytes is the usual uncompressed size of a frame. Check decompresses one frame at a time.
	unpackedBytes = 1 << 20
)

// Headers reads the header of each point's object, and yields them in order, continuing after an error. If an object is
// unreadable, it yields the copy of that header from the next object, if there is one.
func (a *Archive) Headers(ctx context.Context, points []Point) iter.Seq2[*format.Object, error] {
	return prefetch(ctx, prefetchBytes, func(yield func(request[*format.Object]) bool) {
		for _, p := range points {
			open := func(ctx context.Context) (*format.Object, error) { return a.open(ctx, p, a.reader(ctx, p)) }
			if !yield(request[*format.Object]{0, open}) {
				return
			}
		}
	})
}

// reader reads a byte range of an object. The result is short at the object's end.
type reader = func(offset, length int64) ([]byte, error)

func (a *Archive) reader(ctx context.Context, p Point) reader {
	name := p.String()
	return func(offset, length int64) ([]byte, error) { return a.Store.Get(ctx, name, offset, length) }
}

func (a *Archive) open(ctx context.Context, p Point, read reader) (o *format.Object, err error) {
	err = store.ErrNotFound
	if !p.Missing {
		o, err = format.Open(p.Name, p.Size, a.Keys, read)
	}
	if IsPermanent(err) && p.child != nil {
		child, childErr := format.Open(p.child.Name, p.child.Size, a.Keys, a.reader(ctx, *p.child))
		if childErr != nil && !IsPermanent(childErr) {
			return nil, &ObjectError{p.child.String(), childErr}
		} else if childErr == nil {
			o = child.RecoverParent(&ObjectError{p.String(), err})
		}
	}
	if o == nil {
		return nil, &ObjectError{p.String(), err}
	}
	return o, nil
}

// State returns the state at the last point of a chain.
func (a *Archive) State(ctx context.Context, chain []Point) (*format.State, error) {
	s := new(format.State)
	for o, err := range a.Headers(ctx, chain[lastSnapshot(chain):]) {
		if err != nil {
			return nil, err
		}
		s.Apply(o)
	}
	return s, nil
}

// lastSnapshot returns the index of the last point whose header is a snapshot instead of a delta, or 0 if there is none.
func lastSnapshot(chain []Point) int {
	i := len(chain) - 1
	for i > 0 && !chain[i].IsSnapshot() {
		i--
	}
	return max(i, 0)
}

// Frame is a decoded frame: the batches of one topic within an object.
type Frame struct {
	format.Frame
	Sections []format.Section
}

// Frames yields the frames of points in order. For each object it calls newFilter, and reads the frames whose topic the returned
// filter accepts. Both functions are called serially, in another goroutine.
func (a *Archive) Frames(ctx context.Context, points []Point, newFilter func(*format.Object) func(topic uint64) bool) iter.Seq2[Frame, error] {
	return func(yield func(Frame, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		requests := func(yield func(request[Frame]) bool) {
			n := -1
			for o, err := range a.Headers(ctx, points) {
				n++
				if err != nil {
					if !yield(request[Frame]{0, func(context.Context) (Frame, error) { return Frame{}, err }}) {
						return
					}
					continue
				}
				filter := newFilter(o)
				p := points[n]
				for i, f := range o.Frames {
					if filter(f.Topic) && !yield(request[Frame]{f.StoredBytes + f.PlainBytes, func(ctx context.Context) (Frame, error) { return a.frame(ctx, p, o, i) }}) {
						return
					}
				}
			}
		}
		for f, err := range prefetch(ctx, prefetchBytes, requests) {
			if !yield(f, err) {
				cancel() // do not wait for prefetched headers
				return
			}
		}
	}
}

func (a *Archive) frame(ctx context.Context, p Point, o *format.Object, i int) (Frame, error) {
	f, err := readFrame(o, i, a.reader(ctx, p))
	if IsPermanent(err) && slices.Contains(p.skippedTopics, f.Topic) {
		return f, nil
	}
	return f, err
}

func readFrame(o *format.Object, i int, read reader) (Frame, error) {
	f := Frame{Frame: o.Frames[i]}
	if o.ReadErr != nil {
		return f, o.ReadErr
	}
	encrypted, err := read(o.FrameStart(i), f.StoredBytes)
	if err == nil {
		f.Sections, err = o.Sections(i, encrypted)
	}
	if err != nil {
		return f, &ObjectError{o.Name.String(), err}
	}
	return f, nil
}

// CheckResult is the result of reading and verifying a whole object.
type CheckResult struct {
	Point         Point
	Object        *format.Object // nil if the header is lost too
	Damage        error          // the first error found
	DamagedTopics []uint64       // the topics whose batches cannot be read
}

// Check reads the points in order, normally with one request each, and verifies every batch. It yields an error only if the store
// fails; damage is reported in the CheckResult.
func (a *Archive) Check(ctx context.Context, points []Point) iter.Seq2[CheckResult, error] {
	return prefetch(ctx, checkPrefetchBytes, func(yield func(request[CheckResult]) bool) {
		for _, p := range points {
			if !yield(request[CheckResult]{p.Size + min(p.Size, unpackedBytes), func(ctx context.Context) (CheckResult, error) { return a.check(ctx, p) }}) {
				return
			}
		}
	})
}

func (a *Archive) check(ctx context.Context, p Point) (c CheckResult, err error) {
	read := a.reader(ctx, p)
	if 0 < p.Size && p.Size <= prefetchBytes {
		data, err := read(0, p.Size)
		read = func(offset, length int64) ([]byte, error) {
			return data[min(offset, int64(len(data))):min(offset+length, int64(len(data)))], err
		}
	}
	c.Point = p
	if c.Object, err = a.open(ctx, p, read); IsPermanent(err) {
		c.Damage = err
		return c, nil
	} else if err != nil {
		return c, err
	}
	c.Damage = c.Object.ReadErr
	for i := range c.Object.Frames {
		if f, err := readFrame(c.Object, i, read); IsPermanent(err) {
			c.Damage = cmp.Or(c.Damage, err)
			c.DamagedTopics = append(c.DamagedTopics, f.Topic)
		} else if err != nil {
			return c, err
		}
	}
	return c, nil
}

// request is a call to the store, with the memory that its result takes.
type request[T any] struct {
	bytes int64
	do    func(context.Context) (T, error)
}

// prefetch runs requests concurrently, and yields their results in order. If ctx ends, it yields that error last.
func prefetch[T any](ctx context.Context, maxBytes int64, requests iter.Seq[request[T]]) iter.Seq2[T, error] {
	type result struct {
		value T
		err   error
		bytes int64
		done  chan struct{}
	}
	return func(yield func(T, error) bool) {
		var wg sync.WaitGroup
		defer wg.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		results := make(chan *result, maxConcurrentReads)
		memory := semaphore.NewWeighted(maxBytes)
		wg.Go(func() {
			defer close(results)
			for q := range requests {
				r := &result{bytes: min(q.bytes, maxBytes), done: make(chan struct{})}
				if memory.Acquire(ctx, r.bytes) != nil {
					return
				}
				select {
				case results <- r:
				case <-ctx.Done():
					return
				}
				wg.Go(func() {
					defer close(r.done)
					r.value, r.err = q.do(ctx)
				})
			}
		})
		for r := range results {
			<-r.done
			if ctx.Err() != nil {
				break
			}
			if !yield(r.value, r.err) {
				return
			}
			memory.Release(r.bytes)
		}
		if ctx.Err() != nil {
			yield(*new(T), context.Cause(ctx))
		}
	}
}

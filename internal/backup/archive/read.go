package archive

import (
	"context"
	"iter"
	"sync"

	"golang.org/x/sync/semaphore"

	"lockstep/internal/backup/format"
)

// A store far away takes long for each request, so requests overlap.
const (
	requestsAtOnce = 32
	bytesAhead     = 16 << 20
)

// Objects yields the headers of points, in their order. It goes on after an error.
func (a *Archive) Objects(ctx context.Context, points []Point) iter.Seq2[*format.Object, error] {
	return ahead(ctx, func(yield func(request[*format.Object]) bool) {
		for _, p := range points {
			if !yield(request[*format.Object]{0, func(ctx context.Context) (*format.Object, error) { return a.open(ctx, p) }}) {
				return
			}
		}
	})
}

func (a *Archive) open(ctx context.Context, p Point) (*format.Object, error) {
	name := p.String()
	o, err := format.Open(p.Name, p.Size, a.Keys, func(offset, length int64) ([]byte, error) { return a.Store.Get(ctx, name, offset, length) })
	if err != nil {
		return nil, &ObjectError{name, err}
	}
	return o, nil
}

// State returns the state at the last point of a chain.
func (a *Archive) State(ctx context.Context, chain []Point) (*format.State, error) {
	s := new(format.State)
	for o, err := range a.Objects(ctx, chain[(len(chain)-1)/format.FullEvery*format.FullEvery:]) {
		if err != nil {
			return nil, err
		}
		s.Apply(o)
	}
	return s, nil
}

// Frame is a frame that was read.
type Frame struct {
	format.Frame
	Sections []format.Section
}

// Frames yields the frames of points, in their order. wanted chooses those of an object by their topics. It
// is called for one object after the other, by another goroutine.
func (a *Archive) Frames(ctx context.Context, points []Point, wanted func(*format.Object) func(topic uint64) bool) iter.Seq2[Frame, error] {
	return func(yield func(Frame, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		requests := func(yield func(request[Frame]) bool) {
			for o, err := range a.Objects(ctx, points) {
				if err != nil {
					if !yield(request[Frame]{0, func(context.Context) (Frame, error) { return Frame{}, err }}) {
						return
					}
					continue
				}
				wants := wanted(o)
				for i, f := range o.Frames {
					if wants(f.Topic) && !yield(request[Frame]{f.Size + f.Bytes, func(ctx context.Context) (Frame, error) { return a.frame(ctx, o, i) }}) {
						return
					}
				}
			}
		}
		for f, err := range ahead(ctx, requests) {
			if !yield(f, err) {
				cancel() // the headers that are asked for must not hold up the end
				return
			}
		}
	}
}

func (a *Archive) frame(ctx context.Context, o *format.Object, i int) (Frame, error) {
	f, name := Frame{Frame: o.Frames[i]}, o.Name.String()
	sealed, err := a.Store.Get(ctx, name, o.Start(i), f.Size)
	if err == nil {
		f.Sections, err = o.Sections(i, sealed)
	}
	if err != nil {
		return f, &ObjectError{name, err}
	}
	return f, nil
}

// request is one of the store, with the memory that its result takes.
type request[T any] struct {
	bytes int64
	do    func(context.Context) (T, error)
}

// ahead runs requests before their results are asked for, and yields those in order. If ctx ends, the last
// result is that error.
func ahead[T any](ctx context.Context, requests iter.Seq[request[T]]) iter.Seq2[T, error] {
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
		results, memory := make(chan *result, requestsAtOnce), semaphore.NewWeighted(bytesAhead)
		wg.Go(func() {
			defer close(results)
			for q := range requests {
				r := &result{bytes: min(q.bytes, bytesAhead), done: make(chan struct{})}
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
			if <-r.done; ctx.Err() != nil {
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

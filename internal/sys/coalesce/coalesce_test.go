package coalesce

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
)

var errBad = errors.New("the batch has a bad item")

// rig is a queue whose batches wait for release. Each result is the batch itself.
type rig struct {
	Queue[string, []string]
	release chan struct{}
	batches [][]string
}

func newRig() *rig {
	r := &rig{release: make(chan struct{})}
	r.Limit = 10
	r.Send = func(ctx context.Context, items []string) ([]string, error) {
		r.batches = append(r.batches, items)
		select {
		case <-r.release:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if slices.Contains(items, "bad") {
			return nil, errBad
		}
		return items, nil
	}
	return r
}

// ask returns when the item is queued or being sent.
func (r *rig) ask(ctx context.Context, item string, traits Traits) <-chan error {
	done := make(chan error, 1)
	go func() {
		batch, err := r.Do(ctx, item, traits)
		if err == nil && !slices.Contains(batch, item) {
			err = errors.New("the result belongs to another batch")
		}
		done <- err
	}()
	synctest.Wait()
	return done
}

func (r *rig) wantBatches(t *testing.T, want ...[]string) {
	t.Helper()
	close(r.release)
	r.Wait()
	if !reflect.DeepEqual(r.batches, want) {
		t.Errorf("batches %q, want %q", r.batches, want)
	}
}

func TestWaitingItemsShareABatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		ctx := t.Context()
		ended, cancel := context.WithCancel(ctx)
		cancel()

		results := []<-chan error{
			r.ask(ctx, "first", Traits{}),
			r.ask(ctx, "create a", Traits{Kind: "create", Key: "a", Weight: 4}),
			r.ask(ctx, "delete b", Traits{Kind: "delete", Key: "b"}),
			r.ask(ctx, "create b", Traits{Kind: "create", Key: "b"}),
			r.ask(ctx, "create a again", Traits{Kind: "create", Key: "a"}),
			r.ask(ctx, "create heavy", Traits{Kind: "create", Weight: 11}),
			r.ask(ctx, "create c", Traits{Kind: "create", Weight: 6}),
		}
		if err := <-r.ask(ended, "given up", Traits{Kind: "create"}); !errors.Is(err, context.Canceled) {
			t.Errorf("a cancelled call returned %v", err)
		}

		r.wantBatches(t, []string{"first"}, []string{"create a", "create c"}, []string{"delete b"},
			[]string{"create b", "create a again"}, []string{"create heavy"})
		for i, result := range results {
			if err := <-result; err != nil {
				t.Errorf("call %d: %v", i, err)
			}
		}
	})
}

func TestABadItemFailsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		r.Split = func(err error) bool { return errors.Is(err, errBad) }
		results := make(map[string]<-chan error)
		for _, item := range []string{"first", "a", "b", "bad", "c"} {
			results[item] = r.ask(t.Context(), item, Traits{})
		}

		r.wantBatches(t, []string{"first"}, []string{"a", "b", "bad", "c"}, []string{"a", "b"}, []string{"bad", "c"}, []string{"bad"}, []string{"c"})
		for item, result := range results {
			if err := <-result; (err != nil) != (item == "bad") {
				t.Errorf("%s: %v", item, err)
			}
		}
	})
}

func TestABatchEndsOnlyWithItsLastCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		alone, leaveAlone := context.WithCancel(t.Context())
		impatient, leaveOthers := context.WithCancel(t.Context())
		r.ask(alone, "alone", Traits{})
		r.ask(impatient, "impatient", Traits{})
		patient := r.ask(t.Context(), "patient", Traits{})

		leaveAlone()
		synctest.Wait()
		leaveOthers()
		synctest.Wait()

		r.wantBatches(t, []string{"alone"}, []string{"impatient", "patient"})
		if err := <-patient; err != nil {
			t.Errorf("the caller that stayed: %v", err)
		}
	})
}

func TestNothingOvertakesAnAbandonedBatchThatMustFinish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		r.Finish = true
		ctx, leave := context.WithCancel(t.Context())
		abandoned := r.ask(ctx, "abandoned", Traits{})
		if err := r.AwaitAbandoned(t.Context()); err != nil {
			t.Fatal(err)
		}
		leave()
		if err := <-abandoned; !errors.Is(err, context.Canceled) {
			t.Errorf("a caller that has left got %v", err)
		}

		awaited := make(chan error, 1)
		go func() { awaited <- r.AwaitAbandoned(t.Context()) }()
		r.ask(t.Context(), "later", Traits{})
		if len(awaited) > 0 || len(r.batches) > 1 {
			t.Errorf("the abandoned batch was not awaited; batches: %q", r.batches)
		}

		r.wantBatches(t, []string{"abandoned"}, []string{"later"})
		if err := <-awaited; err != nil {
			t.Error(err)
		}
	})
}

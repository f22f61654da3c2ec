package lifecycle

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

type events []string

func (e *events) step(name string, err error) func() error {
	return func() error {
		*e = append(*e, name)
		return err
	}
}

func (e *events) Open()  { *e = append(*e, "open") }
func (e *events) Close() { *e = append(*e, "close") }

func (e *events) stopsAfter(name string, delay time.Duration) func(context.Context) {
	return func(ctx context.Context) {
		<-ctx.Done()
		<-time.After(delay)
		*e = append(*e, name)
	}
}

func TestCloseWaitsForEachStepInReverseOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Stack
		var got events
		s.Add(&got)
		s.Go(got.stopsAfter("fast", time.Second))
		s.Go(got.stopsAfter("slow", time.Minute))
		s.OnOpen(got.step("listen", nil))

		if err := errors.Join(s.Open(), s.Close()); err != nil {
			t.Fatal(err)
		}
		if want := (events{"open", "listen", "slow", "fast", "close"}); !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestCloseAfterAFailedOpenClosesEverything(t *testing.T) {
	errOpen := errors.New("cannot open")
	errClose := errors.New("cannot close")
	var s Stack
	var got events
	s.OnOpen(got.step("listen", errOpen))
	s.Go(got.stopsAfter("never started", 0))
	s.Add(&got)
	s.OnClose(got.step("file", errClose))

	if err := s.Open(); !errors.Is(err, errOpen) {
		t.Errorf("Open returned %v", err)
	}
	if err := s.Close(); !errors.Is(err, errClose) {
		t.Errorf("Close returned %v", err)
	}
	if want := (events{"listen", "file", "close"}); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

package broker

import (
	"context"
	"errors"
	"testing"
	"time"

	"lockstep/internal/testkit/brokertest"
)

func TestEachTopicWaitHasItsOwnEnd(t *testing.T) {
	_, addr := brokertest.New(t)
	a := newAdmin(t, addr)
	ctx := brokertest.Context(t)
	await := func(ctx context.Context, topic string) <-chan error {
		result := make(chan error, 1)
		go func() { result <- second(a.awaitWritable(ctx, topic, 1)) }()
		return result
	}

	brief, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	if err := <-await(brief, "abandoned"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a wait that is abandoned: %v", err)
	}

	late, never := await(ctx, "late"), await(ctx, "never")
	if _, err := a.CreateTopic(ctx, "late", 1, nil); err != nil {
		t.Fatal(err)
	}
	if err := <-late; err != nil {
		t.Errorf("a wait for a topic that has appeared: %v", err)
	}
	if err := errors.Join(a.Close(), <-never); !errors.Is(err, ErrClosed) {
		t.Errorf("a wait during Close: %v", err)
	}
}

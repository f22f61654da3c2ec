package peercall

import (
	"context"
	"errors"
	"strings"
	"testing"

	"lockstep/transport"
)

// wire hands calls to its handlers, and keeps the bytes of the last one.
type wire struct {
	Handlers
	request, response string
}

func (w *wire) Call(ctx context.Context, _ int32, method uint8, payload []byte) ([]byte, error) {
	response, err := w.Handlers[method](ctx, transport.Hello{NodeID: 7}, payload)
	w.request, w.response = string(payload), string(response)
	return response, err
}

func TestQuestionAndAnswerAreJSON(t *testing.T) {
	w := &wire{Handlers: Handlers{}}
	call := NewMethod[int32, []int32](3, "a number")
	call.HandleFrom(w, func(_ context.Context, from transport.Hello, n int32) ([]int32, error) {
		return []int32{from.NodeID, n}, nil
	})
	got, err := call.Ask(t.Context(), w, 1, 12)
	if err != nil || len(got) != 2 || w.request != "12" || w.response != "[7,12]" {
		t.Errorf("asked %q, answered %q, read as %v, %v", w.request, w.response, got, err)
	}

	// A node of another release may declare other types.
	if _, err := NewMethod[string, []int32](3, "a word").Ask(t.Context(), w, 1, "twelve"); err == nil || !strings.HasPrefix(err.Error(), "read a number: ") {
		t.Errorf("a question of another type: %v", err)
	}
	if _, err := NewMethod[int32, string](3, "a number").Ask(t.Context(), w, 1, 12); err == nil {
		t.Error("an answer of another type was read")
	}
}

func TestNoneHasNoBytes(t *testing.T) {
	w := &wire{Handlers: Handlers{}}
	call := NewMethod[None, None](3, "nothing")
	call.Handle(w, func(context.Context, None) (None, error) { return None{}, nil })
	if _, err := call.Ask(t.Context(), w, 1, None{}); err != nil || w.request != "" || w.response != "" {
		t.Errorf("asked %q, answered %q, %v", w.request, w.response, err)
	}
}

// Callers tell by the error whether the handler may have run.
func TestErrorsArePassedOn(t *testing.T) {
	w := &wire{Handlers: Handlers{}}
	call := NewMethod[int, int](3, "a number")
	call.Handle(w, func(context.Context, int) (int, error) { return 1, transport.ErrOutcomeUnknown })
	if _, err := call.Ask(t.Context(), w, 1, 12); !errors.Is(err, transport.ErrOutcomeUnknown) || w.response != "" {
		t.Errorf("answered %q, %v", w.response, err)
	}
}

package peercall

import (
	"context"
	"errors"
	"strings"
	"testing"

	"lockstep/transport"
)

// wire hands calls to a handler, and keeps the bytes of the last one.
type wire struct {
	handler           transport.Handler
	request, response string
}

func (w *wire) Call(ctx context.Context, _ int32, _ uint8, payload []byte) ([]byte, error) {
	response, err := w.handler(ctx, transport.Hello{NodeID: 7}, payload)
	w.request, w.response = string(payload), string(response)
	return response, err
}

func TestQuestionAndAnswerAreJSON(t *testing.T) {
	w := &wire{handler: HandlerFrom("a number", func(_ context.Context, from transport.Hello, n int32) ([]int32, error) {
		return []int32{from.NodeID, n}, nil
	})}
	got, err := Ask[[]int32](t.Context(), w, 1, 0, 12)
	if err != nil || len(got) != 2 || w.request != "12" || w.response != "[7,12]" {
		t.Errorf("asked %q, answered %q, read as %v, %v", w.request, w.response, got, err)
	}
	if _, err := Ask[[]int32](t.Context(), w, 1, 0, "twelve"); err == nil || !strings.HasPrefix(err.Error(), "read a number: ") {
		t.Errorf("a question of another type: %v", err)
	}
	if _, err := Ask[string](t.Context(), w, 1, 0, 12); err == nil {
		t.Error("an answer of another type was read")
	}
}

func TestNoneHasNoBytes(t *testing.T) {
	w := &wire{handler: Handler("nothing", func(context.Context, None) (None, error) { return None{}, nil })}
	if _, err := Ask[None](t.Context(), w, 1, 0, None{}); err != nil || w.request != "" || w.response != "" {
		t.Errorf("asked %q, answered %q, %v", w.request, w.response, err)
	}
}

// Callers tell by the error whether the handler may have run.
func TestErrorsArePassedOn(t *testing.T) {
	w := &wire{handler: Handler("a number", func(context.Context, int) (int, error) { return 1, transport.ErrOutcomeUnknown })}
	if _, err := Ask[int](t.Context(), w, 1, 0, 12); !errors.Is(err, transport.ErrOutcomeUnknown) || w.response != "" {
		t.Errorf("answered %q, %v", w.response, err)
	}
}

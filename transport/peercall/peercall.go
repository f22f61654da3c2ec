// Package peercall makes and answers the calls between nodes whose question and answer are JSON.
package peercall

import (
	"context"
	"encoding/json"
	"fmt"

	"lockstep/transport"
)

// Caller sends bytes to a peer, as transport.Transport does.
type Caller interface {
	Call(ctx context.Context, node int32, method uint8, payload []byte) ([]byte, error)
}

// None is a question or an answer without content. No bytes are sent for it, and none are read.
type None struct{}

// Ask calls a peer once. It passes on the errors of transport.Transport.Call, which tell whether the
// handler may have run.
func Ask[A any](ctx context.Context, c Caller, node int32, method uint8, question any) (answer A, err error) {
	raw, err := encode(question)
	if err == nil {
		raw, err = c.Call(ctx, node, method, raw)
	}
	if err == nil {
		err = decode(raw, &answer)
	}
	return answer, err
}

// Handler answers calls with f. what names the question in the error if it cannot be read.
func Handler[Q, A any](what string, f func(context.Context, Q) (A, error)) transport.Handler {
	return HandlerFrom(what, func(ctx context.Context, _ transport.Hello, question Q) (A, error) { return f(ctx, question) })
}

// HandlerFrom is Handler for an answer that depends on who asks.
func HandlerFrom[Q, A any](what string, f func(context.Context, transport.Hello, Q) (A, error)) transport.Handler {
	return func(ctx context.Context, from transport.Hello, payload []byte) ([]byte, error) {
		var question Q
		if err := decode(payload, &question); err != nil {
			return nil, fmt.Errorf("read %s: %w", what, err)
		}
		answer, err := f(ctx, from, question)
		if err != nil {
			return nil, err
		}
		return encode(answer)
	}
}

func encode(message any) ([]byte, error) {
	if _, none := message.(None); none {
		return nil, nil
	}
	return json.Marshal(message)
}

func decode(raw []byte, message any) error {
	if _, none := message.(*None); none {
		return nil
	}
	return json.Unmarshal(raw, message)
}

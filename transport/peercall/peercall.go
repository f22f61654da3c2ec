// Package peercall makes and serves calls between nodes whose request and response are JSON. A call is sent once, and its error
// tells whether the peer's handler may have run; see package transport.
package peercall

import (
	"context"
	"encoding/json"
	"fmt"

	"lockstep/internal/sys/watch"
	"lockstep/transport"
)

// Caller sends bytes to a peer, as transport.Transport does.
type Caller interface {
	Call(ctx context.Context, node int32, method uint8, payload []byte) ([]byte, error)
}

// None is a request or a response without content. No bytes are sent for it, and none are read.
type None struct{}

// Ask calls a peer once. It passes on the errors of transport.Transport.Call, which tell whether the
// handler may have run.
func Ask[A any](ctx context.Context, c Caller, node int32, method uint8, request any) (response A, err error) {
	raw, err := encode(request)
	if err == nil {
		raw, err = c.Call(ctx, node, method, raw)
	}
	if err == nil {
		err = decode(raw, &response)
	}
	return response, err
}

// AskAll calls ask for all keys at the same time, and waits for every call. A key is a node, or a Raft group whose leader is asked.
// Each key is either in responses or in errs.
func AskAll[K comparable, A any](keys []K, ask func(K) (A, error)) (responses map[K]A, errs map[K]error) {
	type outcome struct {
		response A
		err      error
	}
	outcomes := watch.Gather(keys, func(key K) (o outcome) {
		o.response, o.err = ask(key)
		return o
	})

	responses = make(map[K]A)
	errs = make(map[K]error)
	for key, o := range outcomes {
		if o.err != nil {
			errs[key] = o.err
		} else {
			responses[key] = o.response
		}
	}
	return responses, errs
}

// Handler serves calls with f. what names the request in the error if it cannot be read.
func Handler[Q, A any](what string, f func(context.Context, Q) (A, error)) transport.Handler {
	return HandlerFrom(what, func(ctx context.Context, _ transport.Hello, request Q) (A, error) { return f(ctx, request) })
}

// HandlerFrom is Handler for a response that depends on who asks.
func HandlerFrom[Q, A any](what string, f func(context.Context, transport.Hello, Q) (A, error)) transport.Handler {
	return func(ctx context.Context, from transport.Hello, payload []byte) ([]byte, error) {
		var request Q
		if err := decode(payload, &request); err != nil {
			return nil, fmt.Errorf("read %s: %w", what, err)
		}
		response, err := f(ctx, from, request)
		if err != nil {
			return nil, err
		}
		return encode(response)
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

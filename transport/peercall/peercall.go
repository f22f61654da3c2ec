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

// Registry takes the handlers of calls, as transport.Transport does.
type Registry interface {
	Handle(method uint8, h transport.Handler)
}

// Handlers is a Registry whose handlers can be called without a network.
type Handlers map[uint8]transport.Handler

// Handle implements Registry.
func (hs Handlers) Handle(method uint8, h transport.Handler) { hs[method] = h }

// None is a request or a response without content. No bytes are sent for it, and none are read.
type None struct{}

// Method is a call with the request Q and the response A. The caller and the handler use the same Method, so the compiler checks
// that they agree on the types.
type Method[Q, A any] struct {
	number uint8
	what   string
}

// NewMethod declares a call. number is one of the Method constants of package transport, which lists them together so that no two
// calls share one. what names the request in the error if it cannot be read.
func NewMethod[Q, A any](number uint8, what string) Method[Q, A] {
	return Method[Q, A]{number, what}
}

// Ask calls a peer once. It passes on the errors of transport.Transport.Call, which tell whether the
// handler may have run.
func (m Method[Q, A]) Ask(ctx context.Context, c Caller, node int32, request Q) (response A, err error) {
	raw, err := encode(request)
	if err == nil {
		raw, err = c.Call(ctx, node, m.number, raw)
	}
	if err == nil {
		err = decode(raw, &response)
	}
	return response, err
}

// Handle registers f as the handler of the call.
func (m Method[Q, A]) Handle(r Registry, f func(context.Context, Q) (A, error)) {
	m.HandleFrom(r, func(ctx context.Context, _ transport.Hello, request Q) (A, error) { return f(ctx, request) })
}

// HandleFrom is Handle for a response that depends on who asks.
func (m Method[Q, A]) HandleFrom(r Registry, f func(context.Context, transport.Hello, Q) (A, error)) {
	r.Handle(m.number, func(ctx context.Context, from transport.Hello, payload []byte) ([]byte, error) {
		var request Q
		if err := decode(payload, &request); err != nil {
			return nil, fmt.Errorf("read %s: %w", m.what, err)
		}
		response, err := f(ctx, from, request)
		if err != nil {
			return nil, err
		}
		return encode(response)
	})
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

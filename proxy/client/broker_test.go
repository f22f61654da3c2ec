package client_test

import (
	"context"
	"errors"
	"testing"

	"lockstep/proxy/client"
	"lockstep/proxy/upstream"
)

func TestBrokerIsNotBlamedForAClientThatLeft(t *testing.T) {
	for ended, want := range map[error]int{nil: 2, upstream.ErrSessionLost: 2, errors.New("the client is gone"): 0} {
		ctx, cancel := context.WithCancelCause(t.Context())
		if ended != nil {
			cancel(ended)
		}
		warnings := 0
		r := &client.Request{Conn: &client.Conn{Context: ctx, Broker: new(upstream.Conn), Warn: func(_, _, _ string, _ ...any) { warnings++ }}}

		r.NoteBroker(upstream.ErrLost)
		if err := r.BrokerFailed(upstream.ErrLost); !errors.Is(err, upstream.ErrLost) || warnings != want {
			t.Errorf("connection ended by %v: %d warnings and the error %v, want %d warnings", ended, warnings, err, want)
		}
		cancel(nil)
	}
}

package transport

import (
	"context"
	"errors"
	"testing"
)

// A node of an earlier release gets an error in place of a response that it cannot read, and keeps its connection.
func TestLargeAnswersGoOnlyToWhoReadsThem(t *testing.T) {
	for _, reads := range []bool{true, false} {
		a, b := pair(t)
		a.cfg.Self.LargeResponses = reads
		for _, n := range []*testNode{a, b} {
			n.limits.message, n.limits.response = 200_000, 300_000
		}
		b.Handle(methodEcho, func(context.Context, Hello, []byte) ([]byte, error) { return make([]byte, 300_000), nil })
		serveAll(t, a, b)
		response, err := a.Call(testContext(t), 2, methodEcho, nil)
		if _, refused := errors.AsType[*RemoteError](err); refused == reads || reads && len(response) != 300_000 {
			t.Errorf("reads large answers %t: %d bytes, %v", reads, len(response), err)
		}
	}
}

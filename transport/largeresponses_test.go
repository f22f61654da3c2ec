package transport

import (
	"context"
	"testing"
)

func TestResponseMayBeLargerThanARequest(t *testing.T) {
	a, b := pair(t)
	for _, n := range []*testNode{a, b} {
		n.limits.message, n.limits.response = 200_000, 300_000
	}
	b.Handle(methodEcho, func(context.Context, Hello, []byte) ([]byte, error) { return make([]byte, 300_000), nil })
	serveAll(t, a, b)
	if response, err := a.Call(testContext(t), 2, methodEcho, nil); len(response) != 300_000 {
		t.Errorf("%d bytes, %v", len(response), err)
	}
}

package upstream

import (
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"lockstep/proxy/memory"
)

// A reset frees the node's port at once. It is used only if the broker cannot lose a request that has an effect.
func TestCloseResetsUnlessARequestIsPending(t *testing.T) {
	for _, tc := range []struct {
		name    string
		pending []Call
		reset   bool
	}{
		{"nothing", nil, true},
		{"a poll", []Call{{Poll: true}}, true},
		{"another request behind a poll", []Call{{Poll: true}, {}}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			u, broker := connected(t)
			for _, c := range tc.pending {
				c.Frame, c.Timeout, c.Done = make([]byte, 8), time.Minute, func([]byte, *memory.Hold, error) {}
				u.Send(t.Context(), &c)
			}
			u.Close(errors.New("the client is gone"))
			u.Wait()

			got, err := io.ReadAll(broker)
			if tc.reset && !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("the broker read %v, want a reset", err)
			}
			if want := 12 * len(tc.pending); !tc.reset && (err != nil || len(got) != want) {
				t.Errorf("the broker read %d bytes and %v, want %d and an orderly close", len(got), err, want)
			}
		})
	}
}

// connected returns a Conn with a live link, and the broker's end of it.
func connected(t *testing.T) (*Conn, net.Conn) {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	u := &Conn{Addr: listener.Addr().String(), Timeout: time.Minute, Guard: func(_ string, fn func()) { fn() },
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}}
	if _, err := u.link(t.Context()); err != nil {
		t.Fatal(err)
	}
	broker, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { broker.Close() })
	return u, broker
}

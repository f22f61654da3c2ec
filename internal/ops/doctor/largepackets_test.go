package doctor

import (
	"context"
	"net"
	"net/http/httptest"
	"testing"
	"time"
)

func TestPeerWhoseHandshakeStallsIsNotReachable(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()

	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	found := dialPeer(ctx, Peer{ID: 2, Address: silent.Addr().String(), TLS: true})
	has(t, found, Warning, "the TLS handshake times out")
	if len(found) != 1 {
		t.Errorf("%v, want only the warning", found)
	}

	well := httptest.NewTLSServer(nil)
	defer well.Close()
	has(t, dialPeer(t.Context(), Peer{ID: 2, Address: well.Listener.Addr().String(), TLS: true}), OK, "is reachable")
}

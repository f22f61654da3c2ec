package broker

import (
	"context"
	"strings"
	"testing"
	"time"

	"lockstep/internal/testkit/brokertest"
	"lockstep/internal/testkit/testaddr"
)

// awaitHealth waits for a state on the Changed channel.
func awaitHealth(t *testing.T, h *Health, up bool) HealthState {
	t.Helper()
	timeout := time.After(brokertest.Wait)
	for {
		changed := h.Changed()
		if s := h.State(); s.Up == up {
			return s
		}
		select {
		case <-changed:
		case <-timeout:
			t.Fatalf("health stayed %+v", h.State())
		}
	}
}

func TestHealthFollowsTheConnection(t *testing.T) {
	_, addr := brokertest.New(t)
	r := brokertest.NewRelay(t, addr)
	h := NewHealth(Config{BootstrapServer: r.Addr(), ProbeInterval: time.Hour}, nil)
	if s := h.State(); s.Up || s.Err == "" {
		t.Fatalf("before Open: %+v", s)
	}
	if err := h.Open(context.Background()); err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	first := awaitHealth(t, h, true)
	if first.Kind == "" || first.Err != "" || first.Since.IsZero() {
		t.Fatalf("up: %+v", first)
	}
	// No probe is due for an hour, so only the read can notice the loss. The relay holds
	// the next handshake, so that the test can see the state "down".
	r.Hold()
	r.Cut()
	down := awaitHealth(t, h, false)
	if down.Err == "" || !down.Since.After(first.Since) || down.Kind != first.Kind {
		t.Fatalf("down: %+v after %+v", down, first)
	}
	r.Release()
	if again := awaitHealth(t, h, true); again.Err != "" || !again.Since.After(down.Since) {
		t.Fatalf("up again: %+v", again)
	}
	for range 2 {
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// A suspended broker accepts connections and never responds. It is down after the probe
// timeout.
func TestHealthSilentBroker(t *testing.T) {
	_, addr := brokertest.New(t)
	r := brokertest.NewRelay(t, addr)
	h := NewHealth(Config{BootstrapServer: r.Addr(), ProbeInterval: 10 * time.Millisecond, ProbeTimeout: 50 * time.Millisecond}, nil)
	if err := h.Open(context.Background()); err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	awaitHealth(t, h, true)
	r.Hold()
	if s := awaitHealth(t, h, false); !strings.Contains(s.Err, "did not respond") {
		t.Fatalf("silent: %+v", s)
	}
	r.Release()
	awaitHealth(t, h, true)
}

func TestHealthNobodyListens(t *testing.T) {
	addr := testaddr.Local().Free(t)
	h := NewHealth(Config{BootstrapServer: addr}, nil)
	changed := h.Changed()
	ctx, cancel := context.WithCancel(context.Background())
	if err := h.Open(ctx); err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	<-changed
	if s := h.State(); s.Up || !strings.Contains(s.Err, addr) {
		t.Fatalf("state %+v does not name %s", s, addr)
	}
	cancel() // ends it as Close does
	h.wg.Wait()
}

package simnet

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// connect returns both ends of a connection whose first packet is changed by edit.
func connect(t *testing.T, edit func(*Packet)) (n *Network, caller, callee net.Conn) {
	n = New(1)
	first := true
	n.Intercept(func(_, _ int32) (there, back Relay) {
		return func(data []byte) []Packet {
			p := Packet{Data: data}
			if first {
				edit(&p)
			}
			first = false
			return []Packet{p}
		}, Unchanged
	})

	caller, callee = newConns(n, 1, 2)
	callee.SetReadDeadline(time.Now().Add(time.Hour))
	for _, text := range []string{"one", "two"} {
		_, _ = io.WriteString(caller, text) // the second write fails after a reset
	}
	t.Cleanup(func() { callee.Close() })
	return n, caller, callee
}

func TestDelayedPacketArrivesInOrderAfterItsSenderHasClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var took time.Duration
		began := time.Now()
		_, caller, callee := connect(t, func(p *Packet) {
			p.Delay, p.Arrived = time.Minute, func() { took = time.Since(began) }
		})
		caller.Close()

		if got, err := io.ReadAll(callee); string(got) != "onetwo" || err != nil || took.Round(time.Second) != time.Minute {
			t.Errorf("read %q after %s: %v", got, took, err)
		}
	})
}

func TestEndDelays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		n, caller, callee := connect(t, func(p *Packet) { p.Delay = time.Minute })
		caller.Close()
		time.AfterFunc(time.Second, n.EndDelays)

		if got, err := io.ReadAll(callee); string(got) != "onetwo" || err != nil || time.Since(began) != time.Second {
			t.Errorf("read %q after %s: %v", got, time.Since(began), err)
		}
	})
}

func TestLostPacketTakesTheLaterOnesWithIt(t *testing.T) {
	for fate, want := range map[Fate]error{Reset: syscall.ECONNRESET, Silence: os.ErrDeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			_, caller, callee := connect(t, func(p *Packet) { p.Fate = fate })
			caller.SetReadDeadline(time.Now().Add(time.Minute))
			if _, err := caller.Read(make([]byte, 1)); !errors.Is(err, want) {
				t.Errorf("%s: the sender gets %v", fate, err)
			}
			caller.Close()

			if got, err := io.ReadAll(callee); len(got) > 0 || !errors.Is(err, want) {
				t.Errorf("%s: the receiver gets %q and %v", fate, got, err)
			}
		})
	}
}

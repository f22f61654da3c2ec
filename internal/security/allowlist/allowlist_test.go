package allowlist

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/sys/watch"
)

// world is the members, the DNS and the interfaces of a test.
type world struct {
	mu      sync.Mutex
	members map[string]string // addresses by name; "fails" and "hangs" are what the lookup does
	own     []string
	lookups int
}

func (w *world) change(do func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	do()
}

func (w *world) hosts() (names []string) {
	w.change(func() { names = slices.Collect(maps.Keys(w.members)) })
	return names
}

func (w *world) lookup(ctx context.Context, _, name string) (addrs []netip.Addr, _ error) {
	var answer string
	w.change(func() { answer, w.lookups = w.members[name], w.lookups+1 })
	switch answer {
	case "hangs":
		<-ctx.Done()
		return nil, ctx.Err()
	case "fails":
		return nil, errors.New("no such host")
	}
	for a := range strings.FieldsSeq(answer) {
		addrs = append(addrs, netip.MustParseAddr(a))
	}
	return addrs, nil
}

func (w *world) interfaces() (addrs []net.Addr, err error) {
	w.change(func() {
		for _, cidr := range w.own {
			ip, network, _ := net.ParseCIDR(cidr)
			addrs = append(addrs, &net.IPNet{IP: ip, Mask: network.Mask})
		}
	})
	return addrs, nil
}

// run returns a function that fails the test unless r admits all of yes and none of no.
func (w *world) run(t *testing.T, r Rule) (expect func(yes, no string)) {
	l := New(Config{Hosts: w.hosts, Logger: hclog.NewNullLogger(), lookup: w.lookup, interfaces: w.interfaces})
	admits := l.Admits(r)
	go l.Run(t.Context())
	l.AwaitFirst(t.Context())
	return func(yes, no string) {
		t.Helper()
		for want, clients := range map[bool]string{true: yes, false: no} {
			for c := range strings.FieldsSeq(clients) {
				if got := admits(net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(c), 50000))); got != want {
					t.Errorf("%s is admitted: %t, want %t", c, got, want)
				}
			}
		}
	}
}

func pass(t *testing.T, d time.Duration) {
	watch.Pause(t.Context(), d)
	synctest.Wait()
}

func TestRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{members: map[string]string{"self": "127.0.1.1", "b": "::ffff:192.0.2.2 2001:db8::2", "blocked": "0.0.0.0", "c": "fails"},
			own: []string{"127.0.0.1/8", "172.18.0.5/16", "fe80::5/64"}}
		w.run(t, Rule{Cluster: true})("127.0.0.9 ::1 172.18.0.5 192.0.2.2 ::ffff:192.0.2.2 2001:db8::2", "172.18.0.6 192.0.2.4 2001:db8::3")
		w.run(t, Rule{Local: true})("127.0.0.9 172.18.9.9 ::ffff:172.18.9.9 fe80::6%eth0", "172.19.0.5 192.0.2.2")
		w.run(t, Rule{Networks: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}})("10.1.2.3 ::ffff:10.1.2.3", "127.0.0.1 172.18.0.5 192.0.2.2")
		w.run(t, Rule{})("", "127.0.0.1 192.0.2.2")
	})
}

func TestChangesAreFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{members: map[string]string{"b": "192.0.2.2", "c": "192.0.2.3"}, own: []string{"172.18.0.5/16"}}
		expect := w.run(t, Rule{Cluster: true, Local: true})
		w.change(func() { w.members, w.own = map[string]string{"b": "192.0.2.22"}, []string{"172.19.0.5/16"} })
		pass(t, refreshEvery)
		expect("192.0.2.22 172.19.0.9", "192.0.2.2 192.0.2.3 172.18.0.9")

		// A refused client need not wait for the next round.
		pass(t, 2*refreshPause)
		w.change(func() { w.members["d"] = "192.0.2.4" })
		expect("", "192.0.2.4")
		pass(t, refreshPause)
		expect("192.0.2.4", "")
	})
}

func TestFailedLookupsKeepTheAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{members: map[string]string{"b": "192.0.2.2", "c": "192.0.2.3", "d": "hangs"}}
		begin := time.Now()
		expect := w.run(t, Rule{Cluster: true})
		expect("192.0.2.2 192.0.2.3", "192.0.2.4")
		if waited := time.Since(begin); waited != firstLimit {
			t.Errorf("clients waited %s for a lookup that hangs, want %s", waited, firstLimit)
		}
		w.change(func() { w.members = map[string]string{"b": "fails", "c": "hangs", "d": "192.0.2.4"} })
		pass(t, time.Minute)
		expect("192.0.2.2 192.0.2.3 192.0.2.4", "192.0.2.5")
	})
}

func TestRefusalsDoNotFloodDNS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{members: map[string]string{"b": "192.0.2.2"}}
		expect := w.run(t, Rule{Cluster: true})
		for range 300 {
			expect("", "192.0.2.9")
			pass(t, refreshPause/100)
		}
		w.change(func() {
			if w.lookups > 4 {
				t.Errorf("%d lookups in three pauses", w.lookups)
			}
		})
	})
}

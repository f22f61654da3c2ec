package floating

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"net/netip"
	"testing"
	"time"
)

func TestSegments(t *testing.T) {
	for ends, want := range map[[2]string]string{
		{"192.0.2.11:9092", "198.51.100.7:40000"}:        "23849c40000000000000000050120400ffc70000",
		{"[2001:db8::11]:9092", "[2001:db8:1::2]:40000"}: "23849c4000000000000000005012040090880000",
	} {
		c := connection{netip.MustParseAddrPort(ends[0]), netip.MustParseAddrPort(ends[1])}
		if got := hex.EncodeToString(synACK(c)); got != want {
			t.Errorf("%v: %s, want %s", ends, got, want)
		}
		if bytes.Equal(conntrackSYN(c), emptySegment(c, flagSYN)) {
			t.Errorf("%v: other machines would respond to the SYN", ends)
		}
	}
}

func TestOnlyThisMachinesAddressesAreLocal(t *testing.T) {
	loopback := netip.MustParseAddr("127.0.0.1")
	if !isLocal(loopback) || isLocal(netip.MustParseAddr("127.0.0.2")) { // the kernel has a route to the second address, but no interface has it
		t.Error("isLocal does not tell the loopback interface's address from its subnet")
	}
	if _, err := InterfaceFor(loopback); err == nil {
		t.Error("a machine's own address is taken for a floating one")
	}
}

// FuzzClaims: any machine of the subnet may send any packet.
func FuzzClaims(f *testing.F) {
	v4, v6 := ip(1), netip.MustParseAddr("2001:db8::11")
	reply, _ := hex.DecodeString("0001080006040002020000000004c000020b02000000000100000000")
	advertisement, _ := hex.DecodeString("880000002000000020010db80000000000000000000000110201020000000004")
	if !bytes.Equal(claimInARP(reply, v4), mac(foreign)) || !bytes.Equal(claimInNDP(advertisement, v6), mac(foreign)) {
		f.Fatal("a claim is not recognized")
	}
	f.Add(reply)
	f.Add(advertisement)

	f.Fuzz(func(t *testing.T, raw []byte) {
		if by := claimInARP(raw, v4); by != nil && (len(by) != 6 || !bytes.Contains(raw, v4.AsSlice())) {
			t.Errorf("ARP: a claim by %s", by)
		}
		if by := claimInNDP(raw, v6); by != nil && (len(by) != 6 || !bytes.Contains(raw, v6.AsSlice())) {
			t.Errorf("NDP: a claim by %s", by)
		}
	})
}

// FuzzOrder: whatever the node sends, the helper writes segments only from its own address.
func FuzzOrder(f *testing.F) {
	f.Add([]byte(`{"hold":["192.0.2.11"],"wake":[{"s":"192.0.2.11:9092","c":"198.51.100.7:1"},{"s":"192.0.2.11:1","c":"[::1]:1"},{"s":"192.0.2.11:1"}]}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		var o helperRequest
		_ = json.Unmarshal(raw, &o) // a partly decoded request is tested too

		a := &address{addr: ip(1), ports: []uint16{1, 9092}, staleConns: staleConnections{acceptsList: true}}
		a.scheduleReset(time.Now(), o.StaleConns)
		for _, c := range a.staleConns.conns {
			if c.Server.Addr() != ip(1) || !c.Client.Addr().Is4() || len(synACK(c)) != 20 {
				t.Errorf("the helper would reset %v", c)
			}
		}
	})
}

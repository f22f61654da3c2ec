package doctor

import (
	"net"
	"strings"
	"testing"
	"time"

	"lockstep/internal/cluster/status"
)

func TestDistanceOfAWitness(t *testing.T) {
	here, there := net.IPv4(192, 0, 2, 1), net.IPv4(192, 0, 2, 2)
	for _, c := range []struct {
		to       peerProbe
		severity Severity
		words    string
	}{
		{peerProbe{time.Millisecond, here, there}, OK, "takes 1ms"},
		{peerProbe{80 * time.Millisecond, here, there}, Warning, "waits for the witness"},
		{peerProbe{time.Millisecond, here, here}, Warning, "node 2 is on this machine"},
		{peerProbe{time.Millisecond, net.IPv4(127, 0, 0, 1), net.IPv4(127, 0, 0, 2)}, Warning, "node 2 is on this machine"},
	} {
		if f := distanceFindings(Peer{ID: 2, Address: "b:7400"}, c.to); len(f) != 1 || f[0].Severity != c.severity || !strings.Contains(f[0].What+f[0].Why, c.words) {
			t.Errorf("%+v: %+v", c.to, f)
		}
	}
}

func TestRackOfAWitness(t *testing.T) {
	nodes := []status.Node{{ID: 1, Rack: "a"}, {ID: 2, Rack: "b"}, {ID: 3, Rack: "b"}}
	if f := witnessFindings(nodes); f != nil {
		t.Errorf("without a witness: %+v", f)
	}
	nodes[2].Witness = true
	if f := witnessFindings(nodes); len(f) != 1 || !strings.Contains(f[0].What, `rack "b" with node 2`) {
		t.Errorf("in the rack of a broker: %+v", f)
	}
	nodes[1].Rack, nodes[2].Rack = "", ""
	if f := witnessFindings(nodes); f != nil {
		t.Errorf("without racks: %+v", f)
	}
}

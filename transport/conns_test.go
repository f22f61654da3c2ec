package transport

import (
	"net"
	"slices"
	"testing"
)

func TestIdleRaftStreamDoesNotShowThatAPeerRuns(t *testing.T) {
	r := &registry{conns: make(map[*conn]struct{})}
	defer r.closeAll()
	for node, kind := range map[int32]streamKind{2: kindRaft, 3: kindCalls} {
		raw, _ := net.Pipe()
		c, _ := r.add(raw, false)
		if err := r.claim(c, node, kind, 0); err != nil {
			t.Fatal(err)
		}
	}

	if got := r.nodes(); !slices.Equal(got, []int32{3}) {
		t.Errorf("the connected peers are %v, want only node 3", got)
	}
}

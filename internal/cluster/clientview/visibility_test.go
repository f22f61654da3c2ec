package clientview

import (
	"testing"
	"time"
)

func TestVisibility(t *testing.T) {
	begin := time.Now()
	type step struct {
		at   time.Duration
		up   bool
		want bool
	}
	for _, tt := range []struct {
		name  string
		steps []step
	}{
		{"up from the start", []step{{0, true, true}, {time.Hour, true, true}}},
		{"down from the start", []step{{0, false, false}, {time.Second, true, true}, {1100 * time.Millisecond, false, true}}},
		{"away for a moment", []step{{0, true, true}, {time.Second, false, true}, {2900 * time.Millisecond, false, true}, {3 * time.Second, true, true}, {4 * time.Second, false, true}}},
		{"away for longer", []step{{0, true, true}, {time.Second, false, true}, {3 * time.Second, false, false}, {9 * time.Second, false, false}}},
		{"back for a moment", []step{{0, true, true}, {time.Second, false, true}, {3 * time.Second, false, false}, {4 * time.Second, true, false}, {4500 * time.Millisecond, false, false}, {5 * time.Second, true, false}, {6 * time.Second, true, true}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := visibility{hideAfter: 2 * time.Second, nodes: make(map[int32]*brokerVisibility)}
			for _, s := range tt.steps {
				if got := p.update(7, s.up, begin.Add(s.at)); got != s.want {
					t.Fatalf("after %s, broker up %t: shown %t", s.at, s.up, got)
				}
			}
		})
	}
}

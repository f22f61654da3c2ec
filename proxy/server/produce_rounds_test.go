package server

import (
	"testing"

	"lockstep/internal/gather"
)

func TestWhichProducersWaitForRounds(t *testing.T) {
	one, other := new(gather.Gate), new(gather.Gate)
	for name, c := range map[string]struct {
		acks  int16
		bytes int
		gates []*gather.Gate
		want  *gather.Gate
	}{
		"one group":       {-1, smallProduce, []*gather.Gate{one, one}, one},
		"two groups":      {-1, 100, []*gather.Gate{one, other, one}, nil},
		"a refused batch": {1, 100, []*gather.Gate{nil, one}, nil},
		"acks 0":          {0, 100, []*gather.Gate{one}, nil},
		"large":           {-1, smallProduce + 1, []*gather.Gate{one}, nil},
	} {
		p := &producing{r: &request{c: new(conn), frame: make([]byte, c.bytes)}, acks: c.acks}
		for _, g := range c.gates {
			p.noteGate(g)
		}
		if got := p.r.c.habits.gate; got != c.want {
			t.Errorf("%s: waits at %p, want %p", name, got, c.want)
		}
	}
}

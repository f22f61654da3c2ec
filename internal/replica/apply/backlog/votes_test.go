package backlog

import (
	"testing"
	"time"
)

func TestPledgesForbidAppends(t *testing.T) {
	var p TruncationVotes
	old, next := &Item{Base: 4, Count: 1}, &Item{Base: 5, Count: 1}
	p.Add(2, 5, 30, false)
	if p.Pause() || p.Forbid(old) || !p.Forbid(next) {
		t.Error("a vote for a copy forbids the batch and later ones, and nothing else")
	}
	p.Add(3, 5, 30, true)
	if !p.Pause() {
		t.Error("the lane does not pause")
	}
	for node, v := range p {
		v.until = time.Now()
		p[node] = v
	}
	if p.Pause() || p.Forbid(next) || len(p) > 0 {
		t.Error("expired votes count")
	}
}

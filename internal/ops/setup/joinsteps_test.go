package setup

import (
	"strings"
	"testing"
)

func TestClusterOfOneGrowsWithMembersSet(t *testing.T) {
	s := newOnlyNode(t)
	for _, c := range []struct {
		name    string
		witness bool
		want    string
	}{
		{"kafka-2.example", false, "members set --wait 24h\n"},
		{"small.example", true, "members set --wait 24h --witness 3\n"},
		{"kafka-4.example", false, "members add 4 --address"},
	} {
		steps := must(Add(s.Dir, c.name, c.witness, s.Certificates))
		if !strings.Contains(steps, c.want) || strings.Count(steps, "lockstep members ") != 1 {
			t.Errorf("want %q in the steps for %s:\n%s", c.want, c.name, steps)
		}
	}
}

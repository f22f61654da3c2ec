package admin

import (
	"fmt"
	"slices"
	"testing"

	"lockstep/internal/cluster/status"
)

// Only the leader reports how far the others are behind.
func TestFollowersLag(t *testing.T) {
	t.Parallel()
	c := NewCollector(nil, Config{Self: 2}).(*collector)
	members := []status.Replica{{Node: 1, Applied: 90}, {Node: 2, Applied: 100}, {Node: 3, Applied: 103}}
	var got []string
	emit := func(_ string, v float64, labels ...string) { got = append(got, fmt.Sprint(labels, v)) }
	c.collectFollowers(emit, &status.Group{Leader: 2, Members: members}, "7")
	if want := []string{"[7 1] 10", "[7 3] 0"}; !slices.Equal(got, want) { // the report of node 3 may be newer
		t.Errorf("the leader reports %v, want %v", got, want)
	}
	got = nil
	c.collectFollowers(emit, &status.Group{Leader: 3, Members: members}, "7")
	c.collectFollowers(emit, &status.Group{Leader: 2, Members: members[:1]}, "7")
	if got != nil {
		t.Errorf("a node that does not lead, or does not know its own state, reports %v", got)
	}
}

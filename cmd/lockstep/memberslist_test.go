package main

import (
	"strings"
	"testing"

	"lockstep/internal/cluster/status"
)

func TestMembersListCountsOnlyWhatIsKnown(t *testing.T) {
	groups := []uint32{0, 1}
	members := []status.Member{
		{ID: 1, State: "member", Alive: true, Leads: groups, Votes: groups},
		{ID: 2, State: "member", Votes: groups, Absence: &status.Absence{Seconds: 20}},
		{ID: 3, State: "member", Alive: true, Votes: groups, Lag: 7, BrokerDown: true},
		{ID: 4, State: "member", Alive: true}, // no leader reports on it
		{ID: 5, State: "member"},              // as an older node reports it
		{ID: 6, State: "gone"},
	}

	var out strings.Builder
	if err := printMembers(&out, members); err != nil {
		t.Fatal(err)
	}

	const want = `NODE  STATE   ALIVE  RAFT  INCARNATION  LEADS  VOTES  LEARNS  LAG  INCOMPLETE  PROBLEM
1     member  yes    -     -            0,1    0,1    -       0    0           -
2     member  no     -     -            -      0,1    -       -    -           down for 20 s
3     member  yes    -     -            -      0,1    -       7    -           its broker is down
4     member  yes    -     -            -      -      -       -    -           -
5     member  no     -     -            -      -      -       -    -           down
6     gone    no     -     -            -      -      -       -    -           -
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
	if header := membersHeader(true); !strings.Contains(header, "\tLEADS GROUPS\t") {
		t.Errorf("on a terminal: %q", header)
	}
}

package doctor

import (
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/cluster/status"
)

func TestRiskOfASecondCluster(t *testing.T) {
	const majority = "raft.bootstrap_quorum=majority"
	three, four := []status.Node{{ID: 1}, {ID: 2}, {ID: 3}}, []status.Node{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}}
	for _, c := range []struct {
		sets     string
		members  []status.Node
		severity Severity
		what     string
	}{
		{majority, nil, Warning, "2 of the 3 nodes"},
		{majority + " raft.founders=1", three, Warning, "1 of the 3 nodes"},
		{"", three, OK, "wait for all"},
		{"", four, Warning, "raft.peers does not list node 4"},
		{"raft.peers=1=a:1,2=b:1", nil, OK, "wait for all"},
		{"raft.founders=1 topics.adopt=all", three, OK, "wait for all"},
		{"raft.join=true", four, OK, "only joins"},
		{"raft.founders=2,3", four, OK, "only joins"},
	} {
		cfg, err := configs.Read("", strings.Fields("node.id=1 raft.peers=1=a:1,2=b:1,3=c:1 "+c.sets), nil)
		if err != nil {
			t.Fatal(err)
		}

		if got := secondClusterFindings(cfg, c.members); len(got) != 1 || got[0].Severity != c.severity || !strings.Contains(got[0].What, c.what) {
			t.Errorf("with %q: %+v; want %s, %q", c.sets, got, c.severity, c.what)
		}
	}
}

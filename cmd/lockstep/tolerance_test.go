package main

import (
	"fmt"
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/display"
	"lockstep/internal/sys/finding"
)

func TestHeadlineSaysHowManyNodesMayFail(t *testing.T) {
	for want, counted := range map[string]safety.Report{
		"3/3 nodes, tolerates 2 failures":                {Tolerates: 2, AnyMajority: true},
		"3/3 nodes, tolerates 1 failure":                 {Tolerates: 1, AnyMajority: true},
		"3/3 nodes, tolerates 0 failures":                {AnyMajority: true},
		"3/3 nodes, no majority in some Raft groups":     {Tolerates: -1, AnyMajority: true},
		"3/3 nodes, no majority: nothing can be written": {Tolerates: -1},
	} {
		st := healthyStatus()
		st.Safety = counted
		if got := display.Tolerance(&st); got != want {
			t.Errorf("%+v: %s", counted, got)
		}
	}
}

// The status of such a node has only messages, so it would look as if nothing were wrong.
func TestStatusRefusesANodeWithoutFindings(t *testing.T) {
	old := serveResult(t, map[string]any{"node_id": 1, "healthy": false, "problems": []string{"node 2 is unreachable"}})
	out, code, err := runCommand(statusCommand(), "--admin", old)
	if code == 0 || !strings.Contains(fmt.Sprint(out, err), "runs a release before 1.4.0") {
		t.Errorf("exit %d, %v\n%s", code, err, out)
	}
}

// healthyStatus is the status of three nodes with nothing to report.
func healthyStatus() status.Cluster {
	st := status.Cluster{Healthy: true, FeatureLevel: fsm.FeatureLevel, Groups: []status.Group{{Leader: 1}},
		Safety: safety.Report{Tolerates: 1, AnyMajority: true, Current: true}}
	for id := int32(1); id <= 3; id++ {
		st.Nodes = append(st.Nodes, status.Node{ID: id, Alive: true, Broker: status.Broker{State: "up"}})
		st.Groups[0].Members = append(st.Groups[0].Members, status.Replica{Node: id, Role: "follower"})
	}
	st.Groups[0].Members[0].Role = "leader"
	return st
}

// withFindings returns st as a node reports it that has these findings, none of which is a warning.
func withFindings(st status.Cluster, findings ...finding.Finding) status.Cluster {
	st.Healthy = false
	st.Findings = findings
	return st
}

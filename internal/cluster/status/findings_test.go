package status

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/sys/finding"
)

func threeWellNodes() *Cluster {
	s := &Cluster{NodeID: 1, FeatureLevel: fsm.FeatureLevel, Groups: []Group{{Leader: 1}},
		Safety: &safety.Report{Tolerates: 1, AnyMajority: true, Total: 4, Fewest: 3, Current: true}}
	for id := range int32(3) {
		s.Nodes = append(s.Nodes, Node{ID: id + 1, Alive: true, Broker: Broker{State: "up"}})
	}
	return s
}

func shownKinds(s *Cluster) string {
	var kinds []string
	for _, f := range s.Shown() {
		kinds = append(kinds, fmt.Sprint(f.Level, " ", f.Kind))
	}
	return strings.Join(kinds, ", ")
}

func TestMissingAuthorizerIsPutBack(t *testing.T) {
	for _, state := range []fsm.Authorizer{"", fsm.AuthorizerRequired, fsm.AuthorizerAdding} {
		s := threeWellNodes()
		s.addAuthorizers(state, monitor.BrokerAuthorizers{With: []int32{1, 2}, Without: []int32{3}})
		s.conclude()

		for _, f := range s.Shown() {
			if !strings.Contains(f.Next, "set authorizer.class.name") {
				t.Errorf("in state %q the step is %q", state, f.Next)
			}
		}

		// An older command line cuts these at the first semicolon.
		if said := fmt.Sprint(s.Problems, s.Warnings); strings.Contains(said, "authorizer remove") || !s.hasAt(3, finding.AuthorizerMissing) {
			t.Errorf("in state %q: %s", state, said)
		}
	}
}

func TestOnlyNodesAndReplicasHoldMaintenance(t *testing.T) {
	s := threeWellNodes()
	s.addOwn(2, finding.New(finding.DeadLettersStuck, "letters"))
	s.addOwn(2, finding.New(finding.LimitReached, "limit"))
	s.addOwn(2, finding.New(finding.TransactionStuck, "transaction"))
	s.add(finding.New(finding.ProducersRefused, "disks"))
	s.conclude()
	if s.FirstProblem(true) != "" || s.FirstProblem(false) != "node 2: limit" || len(s.Limits) != 3 {
		t.Errorf("%+v", s.Findings)
	}

	s = threeWellNodes()
	s.addOwn(2, finding.Finding{Kind: "of-a-newer-release", Level: "unheard-of", What: "news"})
	s.conclude()
	if s.FirstProblem(true) != "node 2: news" {
		t.Errorf("an unknown level lets a node stop: %+v", s.Findings)
	}
}

func TestOlderPeerAnnouncesStuckDeadLetters(t *testing.T) {
	s := threeWellNodes()
	s.addFindings(&monitor.Announcement{Node: 2, Findings: monitor.Findings{Problems: []string{`1 dead letters of share group "g" are stuck`}}})
	s.conclude()

	if got := shownKinds(s); got != "warning dead-letters-stuck" || s.Problems != nil {
		t.Errorf("%s, %q", got, s.Problems)
	}
}

func TestNothingIsShownTwice(t *testing.T) {
	s := threeWellNodes()
	s.Nodes[1] = Node{ID: 2}
	s.addProblems(&s.Nodes[1])
	s.add(finding.New(finding.ReplicaIncomplete, "of the dead node").At(2))
	s.add(finding.New(finding.NoLeader, "during the election"))
	for _, id := range []int32{1, 3} {
		s.addOwn(id, finding.New(finding.CertificateExpires, "the CA expires"))
		s.add(finding.New(finding.Lagging, "in one of two groups").At(3))
	}
	s.conclude()

	if got := shownKinds(s); got != "problem node-down, problem lagging, warning certificate-expires" {
		t.Error(got)
	}
	if what := s.Shown()[2].What; what != "nodes 1 and 3: the CA expires" {
		t.Error(what)
	}
	if !slices.ContainsFunc(s.Findings, func(f finding.Finding) bool { return f.Kind == finding.NoLeader && f.ExplainedBy == finding.NodeDown }) {
		t.Errorf("scripts lose the symptom: %+v", s.Findings)
	}
}

// A mild cause must not hide a problem from status --wait.
func TestCauseTakesTheLevelOfItsSymptoms(t *testing.T) {
	s := threeWellNodes()
	s.Nodes[1].Silent = 2 * silentAfter
	s.conclude()
	if got := shownKinds(s); got != "warning node-silent" {
		t.Error(got)
	}

	s.add(finding.New(finding.ReplicaIncomplete, "incomplete").At(2))
	s.conclude()
	if got := shownKinds(s); got != "problem node-silent" {
		t.Error(got)
	}
}

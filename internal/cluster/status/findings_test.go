package status

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/finding"
)

func threeWellNodes() *Cluster {
	s := &Cluster{NodeID: 1, FeatureLevel: fsm.FeatureLevel, Groups: []Group{{Leader: 1}},
		Safety: safety.Report{Tolerates: 1, AnyMajority: true, Total: 4, Fewest: 3, Current: true}}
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
		s.addAuthorizers(state, announce.BrokerAuthorizers{With: []int32{1, 2}, Without: []int32{3}})
		s.conclude()

		for _, f := range s.Shown() {
			if !strings.Contains(f.Next, "set authorizer.class.name") {
				t.Errorf("in state %q the step is %q", state, f.Next)
			}
		}

		// An older command line cuts these at the first semicolon.
		if said := fmt.Sprint(s.Problems(), s.Warnings()); strings.Contains(said, "authorizer remove") || !s.hasAt(3, finding.AuthorizerMissing) {
			t.Errorf("in state %q: %s", state, said)
		}
	}
}

func TestOnlyNodesAndReplicasHoldMaintenance(t *testing.T) {
	s := threeWellNodes()
	s.add(finding.New(finding.DeadLettersStuck, "letters").At(2))
	s.add(finding.New(finding.LimitReached, "limit").At(2))
	s.add(finding.New(finding.TransactionStuck, "transaction").At(2))
	s.add(finding.New(finding.ProducersRefused, "disks"))
	s.conclude()
	if s.FirstProblem(true) != "" || s.FirstProblem(false) != "limit" || len(s.Problems()) != 3 {
		t.Errorf("%+v", s.Findings)
	}

	s = threeWellNodes()
	s.add(finding.Finding{Kind: "of-a-newer-release", Level: "unheard-of", What: "news"})
	s.conclude()
	if s.FirstProblem(true) != "news" {
		t.Errorf("an unknown level lets a node stop: %+v", s.Findings)
	}
}

func TestNothingIsShownTwice(t *testing.T) {
	s := threeWellNodes()
	s.Nodes[1] = Node{ID: 2}
	expires := &announce.Announcement{Findings: announce.Findings{All: []finding.Finding{finding.New(finding.CertificateExpires, "the CA expires")}}}
	s.addAnnounced(map[int32]*announce.Announcement{1: expires, 3: expires})
	s.addCauses()
	s.addProblems(&s.Nodes[1])
	s.add(finding.New(finding.ReplicaIncomplete, "of the dead node").At(2))
	s.add(finding.New(finding.NoLeader, "during the election"))
	for range 2 {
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
	s.Nodes[1].Silent = 2 * staleReportAfter
	s.addCauses()
	s.conclude()
	if got := shownKinds(s); got != "warning node-silent" {
		t.Error(got)
	}

	s.Findings = nil
	s.addCauses()
	s.add(finding.New(finding.ReplicaIncomplete, "incomplete").At(2))
	s.conclude()
	if got := shownKinds(s); got != "problem node-silent" {
		t.Error(got)
	}
}

func TestQuarantineAdvisesNoRebuildOnDoubtfulWords(t *testing.T) {
	for name, c := range map[string]struct{ quarantine, rebuild string }{
		"a key with a step":        {`outdated: key "k; next: run lockstep rebuild t"`, ""},
		"an older node's conflict": {"corrupt: a checksum", "the brokers differ in the last values of its keys"},
	} {
		s := threeWellNodes()
		s.Groups[0].Members = []Replica{{Node: 3, Offline: []apply.PartitionStatus{{Topic: "t", State: replicastate.Quarantined, Reason: c.quarantine}}}}
		if c.rebuild != "" {
			s.Nodes[2].Rebuilds = []announce.RebuildStatus{{Topic: "t", Stage: announce.StageRequest, Reason: c.rebuild}}
		}
		if f := s.nodeCause(&s.Nodes[2]); f.Kind != finding.BadReplica || strings.Contains(f.Next, "rebuild") {
			t.Errorf("%s: %s", name, f)
		}
	}
}

package status

import (
	"slices"
	"strings"
	"testing"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
)

func TestAdviceForADrainedNode(t *testing.T) {
	brokerDown := func(n *Node) { n.Broker = Broker{State: "down", Fault: finding.BrokerDown} }
	filled := func(n *Node) { n.Recovery = &announce.RecoveryReport{Copy: &announce.CopyReport{}} }
	nodeDown := func(n *Node) {
		n.Alive = false
		n.Absence = &Absence{Seconds: 30}
	}

	for name, c := range map[string]struct {
		exchange announce.ExchangeState
		state    func(*Node)
		shown    []finding.Kind
		next     string // of the last one
	}{
		"maintenance":      {announce.ExchangeNone, nil, []finding.Kind{finding.Drained}, "is over, run lockstep undrain 2"},
		"and no broker":    {announce.ExchangeNone, brokerDown, []finding.Kind{finding.BrokerDown, finding.Drained}, "undrain 2"},
		"an older release": {announce.ExchangeUnknown, nil, []finding.Kind{finding.Drained}, "is over, run lockstep exchange finish"},
		"begun":            {announce.ExchangeRunning, nil, []finding.Kind{finding.Exchanging}, "repeat lockstep exchange begin"},
		"between brokers":  {announce.ExchangeRunning, brokerDown, []finding.Kind{finding.BrokerDown}, "start the new broker"},
		"being filled":     {announce.ExchangeRunning, filled, []finding.Kind{finding.Copying}, "run lockstep exchange finish"},
		"the node is down": {announce.ExchangeRunning, nodeDown, []finding.Kind{finding.NodeDown, finding.Exchanging}, "run lockstep exchange finish"},
	} {
		s := Cluster{NodeID: 1}
		for id := range int32(3) {
			s.Nodes = append(s.Nodes, Node{ID: id + 1, Alive: true, State: NodeUp, Broker: Broker{State: "up"}})
		}

		n := &s.Nodes[1]
		n.Drained = true
		n.Exchange = c.exchange
		if c.state != nil {
			c.state(n)
		}
		s.addCauses()
		s.addProblems(n)
		s.conclude()

		shown := s.Shown()
		isOfKind := func(f finding.Finding, kind finding.Kind) bool { return f.Kind == kind }
		if !slices.EqualFunc(shown, c.shown, isOfKind) || !strings.Contains(shown[len(shown)-1].Next, c.next) {
			t.Fatalf("%s: %+v", name, shown)
		}
		if c.exchange != announce.ExchangeRunning {
			continue
		}

		if !s.hasAt(2, finding.Exchanging) || !strings.Contains(shown[len(shown)-1].What, "is being exchanged") {
			t.Errorf("%s: the exchange is not named: %+v", name, shown)
		}
		for _, f := range s.Findings {
			if strings.Contains(f.String(), "undrain") {
				t.Errorf("%s: %s", name, f)
			}
		}
	}
}

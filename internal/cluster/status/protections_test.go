package status

import (
	"testing"

	"lockstep/internal/cluster/safety"
	"lockstep/internal/sys/finding"
)

func TestRefusingNodeIsNoSignOfLostRecords(t *testing.T) {
	for fault, isReported := range map[finding.Kind]bool{finding.ProtectionAdded: false, finding.BrokerDown: true} {
		s := &Cluster{NodeID: 1, Nodes: []Node{{ID: 1, Alive: true, Broker: Broker{State: "down", Fault: fault}}}}
		s.Safety = safety.Report{Current: true, UnderReplicated: 1, Partitions: []safety.UnderReplicated{{Topic: "orders"}}}
		s.addCauses()
		if !s.has(fault) || s.has(finding.NoCompleteReplica) != isReported {
			t.Errorf("with %s, status says %+v", fault, s.Findings)
		}
	}
}

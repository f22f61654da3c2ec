package inventory

import (
	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
)

// Readers says who may read a Snapshot. It must not tell anybody what Kafka's own API would hide.
type Readers int

const (
	// Authenticated readers have the admin token or a certificate, because ACLs may be in force.
	Authenticated Readers = iota
	// Operators are all who may change the cluster. No ACL is in force, but not everybody may be a client.
	Operators
	// Anyone may read, because any client could.
	Anyone
)

// Readers returns who may read now.
func (inv *Inventory) Readers() Readers {
	node := inv.cfg.Node
	announced := inv.cfg.Parts.Monitor.LastAnnouncements()

	// Only a catalog that records the authorizer would show that a silent node's word is outdated.
	trusted := announced
	if node.FeatureLevel() < fsm.AuthorizerLevel {
		trusted = inv.cfg.Parts.Monitor.Announcements()
	}

	switch {
	case node.Authorizer() != fsm.AuthorizerNone, anyBroker(announced, mayAuthorize), !anyBroker(trusted, hasNoAuthorizer):
		return Authenticated
	case !inv.cfg.AnonymousClients:
		return Operators
	}
	return Anyone
}

func anyBroker(announced map[int32]*monitor.Announcement, is func(*monitor.BrokerReport) bool) bool {
	for _, a := range announced {
		if is(&a.Broker) {
			return true
		}
	}
	return false
}

// mayAuthorize includes a running broker that does not say: Redpanda enforces ACLs without naming an authorizer.
func mayAuthorize(b *monitor.BrokerReport) bool {
	if b.Authorizer == nil {
		return b.Up
	}
	return *b.Authorizer
}

func hasNoAuthorizer(b *monitor.BrokerReport) bool { return b.Authorizer != nil && !*b.Authorizer }

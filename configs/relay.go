package configs

import "net"

// composeBrokerHost is the name by which a node reaches its broker in the Compose files of lockstep init.
const composeBrokerHost = "lockstep-broker"

// RelayHost returns the host from which lockstep relay may pass clients to this node: that of the broker, if the node runs in a
// container beside the broker's. Otherwise it is empty.
func (b Broker) RelayHost() string {
	host, _, _ := net.SplitHostPort(b.BootstrapServer) // Validate has checked it
	if b.ForwardClients == ForwardLocal || host == composeBrokerHost {
		return host
	}
	return ""
}

package configs

import (
	"net"
	"slices"
)

// ServesAnyone reports whether whoever reaches the admin port could also be a Kafka client, without credentials.
func (c Config) ServesAnyone() bool {
	if c.Broker.MayRefuseClients() || c.SSL.ClientAuth == ClientAuthRequired || len(c.AllowedClients) > 0 {
		return false
	}

	adminHost, _, _ := net.SplitHostPort(c.Admin.Listen) // it has been validated
	return IsLoopback(adminHost) || slices.ContainsFunc(c.Listeners, func(l Listener) bool { return !IsLoopback(l.Host) })
}

package proxy

import "time"

// ReconnectWithin is how long a running client may stay away between two connections. The longest default backoff is librdkafka's
// reconnect.backoff.max.ms, which is 10 s.
const ReconnectWithin = 11 * time.Second

// Clients are the clients of one node.
type Clients struct {
	Known []KnownClient
	// JustOpened says that the node has served for less than ReconnectWithin, so it may have clients that it has not seen yet.
	JustOpened bool
}

// KnownClient stands for all clients on one host that have the same client id.
type KnownClient struct {
	Host     string
	ClientID string
	// Connections is 0 if the last one ended less than ReconnectWithin ago.
	Connections int
}

// HaveStopped reports whether the node is known to have no client.
func (c Clients) HaveStopped() bool { return len(c.Known) == 0 && !c.JustOpened }

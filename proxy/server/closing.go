package server

import (
	"context"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
)

const (
	// finishWithin is how long DisconnectClients waits for responses. A producer that gets none repeats its batch.
	finishWithin = 5 * time.Second
	recountEvery = 10 * time.Millisecond
)

// DisconnectClients lets the requests finish that have been read, and closes all connections. No response is sent after it has
// returned, provided that Admission.Closed is true already.
func (s *Server) DisconnectClients(ctx context.Context) {
	for _, c := range s.snapshot() {
		c.stop(errRefusing)
	}

	ctx, cancel := context.WithTimeout(ctx, finishWithin)
	defer cancel()
	for len(s.snapshot()) > 0 {
		if !watch.Pause(ctx, recountEvery) {
			break
		}
	}
	s.killConnections()
}

// reset closes a connection as if nothing listened. After an orderly close, franz-go suspects a wrong security protocol, and its
// transactional producer gives up for good.
func reset(nc net.Conn) {
	if tcp, ok := nc.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // the connection is closed in any case
	}
	nc.Close()
}

// beforeRequest calls Admission.BeforeChange, unless the API is known to change nothing. Metadata calls it when it creates a topic.
func (s *Server) beforeRequest(key int16) error {
	switch kmsg.Key(key) {
	case kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate, kmsg.Metadata, kmsg.DescribeCluster, kmsg.DescribeConfigs,
		kmsg.FindCoordinator, kmsg.Fetch, kmsg.ListOffsets, kmsg.OffsetForLeaderEpoch, kmsg.OffsetFetch, kmsg.Heartbeat:
		return nil
	default:
		return s.cfg.Admission.BeforeChange()
	}
}

//go:build mutants

package transport

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/mutant"
)

// heartbeatMutant gives heartbeats to Raft's own handler, which runs beside the main loop.
type heartbeatMutant struct {
	handler atomic.Pointer[func(raft.RPC)]
}

func (m *heartbeatMutant) set(handler func(raft.RPC)) {
	if mutant.On(mutant.HeartbeatRaisesTerm) {
		m.handler.Store(&handler)
	}
}

func (m *heartbeatMutant) heartbeat(req any) *raft.AppendEntriesResponse {
	handler := m.handler.Load()
	a, ok := req.(*raft.AppendEntriesRequest)
	if handler == nil || !ok || !isHeartbeat(a) {
		return nil
	}
	response := make(chan raft.RPCResponse, 1)
	(*handler)(raft.RPC{Command: a, RespChan: response})
	select {
	case r := <-response:
		resp, _ := r.Response.(*raft.AppendEntriesResponse)
		return resp
	case <-time.After(time.Second): // Raft has ended
		return nil
	}
}

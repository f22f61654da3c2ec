package raftnode

import (
	"context"
	"os"
	"sync"
	"sync/atomic"

	"lockstep/internal/sys/watch"
)

// simStatus is whether a machine may run, and as what.
type simStatus struct {
	started watch.Value[bool] // it is no spare
	outages watch.Value[int]  // that overlap
	outage  sync.Mutex        // orders the changes of outages

	server  watch.Value[string] // its id in Raft, once it has entered the cluster
	removed atomic.Bool         // from the cluster, so its node may end by itself

	emptied atomic.Pointer[map[int32]string] // it loses all its data before its next start, and joins these peers
	joins   map[int32]string                 // nil on a founder; owned by run
}

func (m *simMachine) isSpare() bool { return !m.started.Get() }

// switchOn starts a machine for the first time.
func (m *simMachine) switchOn() { m.started.Set(true) }

// switchOff ends the machine's process, and keeps it down until switchOn is called.
func (m *simMachine) switchOff() (switchOn func()) {
	add := func(by int) {
		m.outage.Lock()
		defer m.outage.Unlock()
		m.outages.Set(m.outages.Get() + by)
	}

	add(1)
	m.disk.die()
	return func() { add(-1) }
}

// boot waits until the machine may run, and prepares its disk. It returns false when the round ends.
func (m *simMachine) boot(ctx context.Context) bool {
	for ctx.Err() == nil {
		m.disk.restart() // first, so that a switchOff after the next lines ends the process
		started, startedChanged := m.started.Changed()
		outages, outagesChanged := m.outages.Changed()
		if started && outages == 0 {
			m.emptyIfAsked()
			return true
		}

		select {
		case <-startedChanged:
		case <-outagesChanged:
		case <-ctx.Done():
		}
	}
	return false
}

func (m *simMachine) emptyIfAsked() {
	peers := m.emptied.Swap(nil)
	if peers == nil {
		return
	}

	m.joins = *peers
	m.server.Set("")
	m.removed.Store(false)
	for group := range m.snapshots {
		m.snapshots[group].Store(0)
	}
	m.broker.empty()
	m.disk.replaced()
	if err := os.RemoveAll(m.dataDir()); err != nil {
		m.w.faultf("machine %d: %v", m.id, err)
	}
}

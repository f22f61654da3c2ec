// Package statesize measures the replicated state, and warns when it nears its limits. A Raft group whose state no longer fits
// into a snapshot can neither trim its log nor add a node.
package statesize

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
)

// Limits are in bytes. The status warns from half of each.
type Limits struct {
	State          int // of one Raft group
	ConsumerGroups int // at this size the coordinator rejects new groups
}

// Default allows the state half of a snapshot's 1 GiB, because a snapshot also holds a checkpoint (an older state).
var Default = Limits{State: 512 << 20, ConsumerGroups: 384 << 20}

// Group is a Raft group's state machine.
type Group interface{ Read(func(*fsm.Group)) }

// Meter caches the last measured sizes. It is safe for concurrent use.
type Meter struct {
	limits Limits
	read   func(func(*fsm.Group)) // visits the Raft groups in order
	stop   func()

	mu             sync.Mutex // guards what follows
	states         []int      // by Raft group
	consumerGroups int
}

// New returns a meter that has measured nothing yet.
func New[G Group](limits Limits, groups func() []G) *Meter {
	return &Meter{limits: limits, stop: func() {}, read: func(f func(*fsm.Group)) {
		for _, g := range groups() {
			g.Read(f)
		}
	}}
}

// Open measures the groups every second, until Close. A state machine waits while it is measured, so a
// large one is measured less often.
func (m *Meter) Open() {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	m.stop = func() { cancel(); running.Wait() }
	running.Go(func() {
		for took := time.Duration(0); watch.Pause(ctx, min(max(time.Second, 200*took), time.Minute)); { // 0.5 % of the time
			began := time.Now()
			m.measure()
			took = time.Since(began)
		}
	})
}

// Close stops the measuring.
func (m *Meter) Close() { m.stop() }

func (m *Meter) measure() {
	var states []int
	consumerGroups := 0
	m.read(func(s *fsm.Group) {
		all, consumers := s.Size()
		states, consumerGroups = append(states, all), consumerGroups+consumers
	})
	m.mu.Lock()
	defer m.mu.Unlock()
	m.states, m.consumerGroups = states, consumerGroups
}

// ConsumerGroupsFull says whether consumer groups have reached their limit.
func (m *Meter) ConsumerGroupsFull() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.consumerGroups >= m.limits.ConsumerGroups
}

// CatalogFull says whether the state of the catalog's Raft group has reached its limit.
func (m *Meter) CatalogFull() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.states) > 0 && m.states[fsm.CatalogGroup] >= m.limits.State
}

// Findings returns status messages: a warning from half of a limit, a problem from the limit on.
func (m *Meter) Findings() (problems, warnings []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	judge := func(what string, size, limit int, atLimit, next string) {
		if 2*size < limit {
			return
		}
		text := fmt.Sprintf("%s %d MiB, and the limit is %d MiB, from which on %s: %s", what, size>>20, limit>>20, atLimit, next)
		if size >= limit {
			problems = append(problems, text)
		} else {
			warnings = append(warnings, text)
		}
	}
	judge("consumer groups take", m.consumerGroups, m.limits.ConsumerGroups, "new ones are refused",
		"delete unused consumer groups, or lower groups.offsets_retention")
	for group, size := range m.states {
		atLimit := "snapshots may fail and the Raft log grows"
		if group == int(fsm.CatalogGroup) {
			atLimit = "new topics, members, offsets and transactions are refused, and " + atLimit
		}
		judge(fmt.Sprintf("the state of Raft group %d takes", group), size, m.limits.State, atLimit,
			"delete unused topics and consumer groups")
	}
	return problems, warnings
}

var stateDesc = prometheus.NewDesc("lockstep_state_bytes", "The estimated size of a Raft group's replicated state.", []string{"group"}, nil)

// Describe implements prometheus.Collector.
func (m *Meter) Describe(ch chan<- *prometheus.Desc) { ch <- stateDesc }

// Collect implements prometheus.Collector.
func (m *Meter) Collect(ch chan<- prometheus.Metric) {
	m.mu.Lock()
	states := m.states
	m.mu.Unlock()
	for group, size := range states {
		ch <- prometheus.MustNewConstMetric(stateDesc, prometheus.GaugeValue, float64(size), strconv.Itoa(group))
	}
}

package statesize

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/fsm"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// Limits are in bytes. The status warns from half of each. Zero stands for the default.
type Limits struct {
	State          int // of one Raft group
	ConsumerGroups int // at this size the coordinator rejects new groups
	Memory         int // of all Raft groups, on the heap
}

// Default allows the state half of a snapshot's 1 GiB, because a snapshot also holds a checkpoint.
var Default = Limits{State: 512 << 20, ConsumerGroups: 384 << 20, Memory: 512 << 20}

// Group is a Raft group's state machine.
type Group interface{ Read(func(*fsm.Group)) }

// Meter caches the last measured sizes. It is safe for concurrent use.
type Meter struct {
	// Set before Run.
	AgreedLimit func() int // the memory limit that a majority of the nodes does not exceed; 0: unknown

	OnMeasured func(bytes int) // gets the state's memory

	limits Limits
	read   func(func(*fsm.Group)) // visits the Raft groups in order

	untilDue      atomic.Int64  // the growth that is left until the next measurement
	due           chan struct{} // capacity 1
	producersFull atomic.Bool
	refused       refusals

	mu             sync.Mutex // guards what follows
	states         []int      // by Raft group
	consumerGroups int
	memory         usage
	agreed         bool // memory has the AgreedLimit
}

// New returns a meter that has measured nothing yet.
func New[G Group](limits Limits, groups func() []G) *Meter {
	limits.State = cmp.Or(limits.State, Default.State)
	limits.ConsumerGroups = cmp.Or(limits.ConsumerGroups, Default.ConsumerGroups)
	limits.Memory = cmp.Or(limits.Memory, Default.Memory)

	m := &Meter{AgreedLimit: func() int { return 0 }, OnMeasured: func(int) {},
		limits: limits, due: make(chan struct{}, 1), memory: usage{limit: limits.Memory}}
	m.read = func(f func(*fsm.Group)) {
		for _, g := range groups() {
			g.Read(f)
		}
	}
	return m
}

// MemoryLimit returns this node's own limit.
func (m *Meter) MemoryLimit() int { return m.limits.Memory }

// Run measures a small state every second, and any state whenever it may have reached a limit. A state machine is blocked while it is
// measured, so the pauses keep measuring to 0.5 % of the time, and to at most 10 % in a burst.
func (m *Meter) Run(ctx context.Context) {
	for took := time.Duration(0); watch.Pause(ctx, min(9*took, time.Second)); {
		select {
		case <-time.After(min(max(time.Second, 200*took, m.relaxedPause()), time.Minute)):
		case <-m.due:
		case <-ctx.Done():
			return
		}

		began := time.Now()
		m.measure()
		took = time.Since(began)
		m.refused.expire()
	}
}

// While no limit is near, the pause between measurements is one second for each measuredPerSecond bytes of memory.
const (
	measuredPerSecond   = 2 << 20
	longestRelaxedPause = 15 * time.Second
)

// relaxedPause keeps an idle node with a large state from spending more time on measurements. Growth towards a limit ends the pause
// early: see NoteGrowth.
func (m *Meter) relaxedPause() time.Duration {
	if len(m.Findings()) > 0 {
		return 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if 2*m.memory.Total() >= m.limits.Memory {
		return 0
	}
	return min(time.Duration(m.memory.Total()/measuredPerSecond)*time.Second, longestRelaxedPause)
}

// NoteGrowth notes that the state may have grown by so many bytes. It does not block.
func (m *Meter) NoteGrowth(bytes int) {
	if m.untilDue.Add(-int64(bytes)) <= 0 {
		watch.Signal(m.due)
	}
}

func (m *Meter) measure() {
	left := m.untilDue.Load()
	memory := usage{limit: m.limits.Memory}
	var states []int
	consumerGroups := 0
	m.read(func(s *fsm.Group) {
		all, consumers := s.Size()
		states = append(states, all)
		consumerGroups += consumers
		memory.Add(s)
	})

	agreed := 0
	if 2*memory.Total() >= memory.limit {
		agreed = m.AgreedLimit()
		memory.limit = max(memory.limit, agreed)
	}

	m.mu.Lock()
	m.states = states
	m.consumerGroups = consumerGroups
	m.memory = memory
	m.agreed = agreed > 0
	m.mu.Unlock()

	m.producersFull.Store(memory.roomForProducers() <= 0)
	m.untilDue.Add(int64(memory.nextMeasurement()) - left) // growth during the measurement still counts
	m.OnMeasured(memory.Total())
}

// excessProducers returns how many producers to evict. An eviction cannot be undone, so one node's budget never causes it.
func (m *Meter) excessProducers() int {
	m.mu.Lock()
	agreed := m.agreed
	m.mu.Unlock()
	if !agreed { // this is the usual case, in which counting would be wasted
		return 0
	}

	producers := 0
	m.read(func(s *fsm.Group) { producers += s.ProducerCount() })

	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.agreed {
		return 0
	}

	now := m.memory
	now.Producers = producers * fsm.ProducerMemory // another node may have evicted since the measurement
	return now.excessProducers()
}

// ConsumerGroupsFull says whether consumer groups have reached their limit.
func (m *Meter) ConsumerGroupsFull() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.consumerGroups >= m.limits.ConsumerGroups || m.memory.roomForGroups() <= 0
}

// CatalogFull says whether the state of the catalog's Raft group has reached its limit.
func (m *Meter) CatalogFull() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.states) > 0 && m.states[fsm.CatalogGroup] >= m.limits.State || m.memory.roomInCatalog() <= 0
}

// Findings warns from half of a limit, and reports the refusals from the limit on.
func (m *Meter) Findings() []finding.Finding {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := m.memory.findings(m.limits.Memory)
	judge := func(what string, size, limit int, atLimit, next string) {
		if 2*size < limit {
			return
		}

		kind := finding.LimitNear
		if size >= limit {
			kind = finding.LimitReached
		}
		all = append(all, finding.New(kind, "%s %d MiB, and the limit is %d MiB; at the limit, %s", what, size>>20, limit>>20, atLimit).WithNext("%s", next))
	}
	judge("consumer groups take", m.consumerGroups, m.limits.ConsumerGroups, "new ones are refused",
		"ask the owners which consumer groups are unused, and delete those")
	for group, size := range m.states {
		atLimit := "snapshots may fail and the Raft log grows"
		if group == int(fsm.CatalogGroup) {
			atLimit = "new topics, members, offsets and transactions are refused, and " + atLimit
		}
		judge(fmt.Sprintf("the state of Raft group %d takes", group), size, m.limits.State, atLimit,
			"ask the owners which topics and consumer groups are unused, and delete those")
	}
	return all
}

var (
	stateDesc  = prometheus.NewDesc("lockstep_state_bytes", "The estimated size of a Raft group's replicated state.", []string{"group"}, nil)
	memoryDesc = prometheus.NewDesc("lockstep_state_memory_bytes", "The estimated memory of the replicated state.", nil, nil)
	limitDesc  = prometheus.NewDesc("lockstep_state_memory_limit_bytes", "The part of limits.memory_budget that the replicated state may take.", nil, nil)
)

// Describe implements prometheus.Collector.
func (m *Meter) Describe(ch chan<- *prometheus.Desc) {
	ch <- stateDesc
	ch <- memoryDesc
	ch <- limitDesc
}

// Collect implements prometheus.Collector.
func (m *Meter) Collect(ch chan<- prometheus.Metric) {
	m.mu.Lock()
	states := m.states
	memory := m.memory.Total()
	m.mu.Unlock()

	ch <- prometheus.MustNewConstMetric(memoryDesc, prometheus.GaugeValue, float64(memory))
	ch <- prometheus.MustNewConstMetric(limitDesc, prometheus.GaugeValue, float64(m.limits.Memory))
	for group, size := range states {
		ch <- prometheus.MustNewConstMetric(stateDesc, prometheus.GaugeValue, float64(size), strconv.Itoa(group))
	}
}

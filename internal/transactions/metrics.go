package transactions

import (
	"cmp"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// counts are what this node has done as the coordinator.
type counts struct {
	commits, aborts, timeouts, forgotten atomic.Int64
	lastForgotten, lastRefused           watch.Recent // at transactions.max_ids
}

func (n *counts) ended(o partlog.Outcome) *atomic.Int64 {
	if o == partlog.Commit {
		return &n.commits
	}
	return &n.aborts
}

// forgottenFor is how long lockstep status warns after a transactional id was evicted early.
const forgottenFor = time.Hour

// noteForgotten counts the ids that were evicted for a new one, and notes if none could be.
func (c *Transactions) noteForgotten(r fsm.TransactionResult) {
	if r.Forgotten > 0 {
		c.counts.forgotten.Add(int64(r.Forgotten))
		c.counts.lastForgotten.Note()
	}
	if r.Full {
		c.counts.lastRefused.Note()
	}
}

// watchPartitions notes the age of open transactions every second, until the node closes.
func (c *Transactions) watchPartitions() {
	type openIn struct {
		group  uint32
		number uint64
	}
	var seen map[openIn]time.Time
	partitions := make(map[uint32]*openPartitions)
	for watch.Pause(c.ctx, time.Second) {
		c.verified.clear() // this node's catalog has caught up with the cached results by now
		c.putOff.expire()
		c.ends.expire()
		now := time.Now()
		open := make(map[openIn]time.Time)
		oldest := make(map[uint32]time.Time)
		for _, g := range c.node.Groups() {
			if partitions[g.ID] == nil {
				partitions[g.ID] = new(openPartitions)
			}
			g.Read(func(s *fsm.Group) {
				for _, transactions := range partitions[g.ID].update(s) {
					for _, t := range transactions {
						key := openIn{g.ID, t.Number}
						open[key] = cmp.Or(seen[key], now)
						if first, ok := oldest[g.ID]; !ok || open[key].Before(first) {
							oldest[g.ID] = open[key]
						}
					}
				}
			})
			if _, hasOpen := oldest[g.ID]; hasOpen {
				c.rewriteMarkers(g)
			}
		}
		seen = open
		c.oldestOpen.Set(oldest)
	}
}

// slowestEnd returns a copy of the transaction that has been prepared longest, and for how long; 0 if there is none.
func (c *Transactions) slowestEnd() (slowest prepared, took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range c.tracked {
		if t.prepared != nil && time.Since(t.prepared.since) > took {
			slowest = *t.prepared
			took = time.Since(t.prepared.since)
		}
	}
	return slowest, took
}

// Findings are for monitor.Config.Findings.
func (c *Transactions) Findings() (all []finding.Finding) {
	if e, took := c.slowestEnd(); took > cmp.Or(c.cfg.StuckAfter, stuckAfter) {
		all = append(all, finding.New(finding.TransactionStuck, "a transaction of %.200q is decided and does not end, so consumers with read_committed wait: %s", e.id, e.lastError))
	}

	if c.counts.lastForgotten.Within(forgottenFor) {
		all = append(all, finding.New(finding.LimitNear, "transactional ids are forgotten early, because there are transactions.max_ids (%d)", c.cfg.MaxIDs).
			WithNext("raise it, or let Flink reuse its ids (POOLING)"))
	}

	if c.counts.lastRefused.Within(watch.RecentFor) {
		all = append(all, finding.New(finding.LimitReached, "new transactional ids are refused, because there is no room within transactions.max_ids (%d)", c.view.RetentionSettings().TransactionalIDs).
			WithNext("raise it on all nodes, or let the applications end their open transactions"))
	}
	return append(all, c.throttled.findings()...)
}

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("lockstep_"+name, help, labels, nil)
}

var (
	enabledDesc = desc("transactions_enabled", "1 if transactions may begin.")
	openDesc    = desc("transactions_open", "On the coordinator: transactions that are ongoing or prepared.")
	idsDesc     = desc("transactional_ids", "On the coordinator: the number of transactional ids.")
	endedDesc   = desc("transactions_ended_total",
		"Transactions that this node completed as the coordinator, by outcome: commit or abort.", "outcome")
	timeoutsDesc  = desc("transaction_timeouts_total", "Transactions that this node aborted after their timeout.")
	forgottenDesc = desc("transactional_ids_forgotten_early_total", "Transactional ids that were evicted early because of transactions.max_ids.")
	endingDesc    = desc("transaction_ending_seconds", "On the coordinator: the longest time that a decided transaction has waited for its markers, 0 if none waits.")
	oldestDesc    = desc("transaction_oldest_open_seconds",
		"On a Raft group's leader: time since this node first saw the oldest transaction that holds back a stable offset, or 0.",
		"group")
)

// Describe implements prometheus.Collector.
func (c *Transactions) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{enabledDesc, openDesc, idsDesc, endedDesc, timeoutsDesc, forgottenDesc, endingDesc, oldestDesc} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c *Transactions) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	counter := func(d *prometheus.Desc, n *atomic.Int64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n.Load()), labels...)
	}
	enabled := 0.0
	ids := 0
	open := 0
	leads := c.node.Catalog().Leading.Get() != nil
	c.read(func(_ *fsm.Group, ts *txnids.Transactions) {
		if ts.On {
			enabled = 1
		}
		if leads {
			ids, open = ts.Count()
		}
	})
	_, took := c.slowestEnd()
	gauge(enabledDesc, enabled)
	gauge(openDesc, float64(open))
	gauge(idsDesc, float64(ids))
	gauge(endingDesc, took.Seconds())
	counter(endedDesc, &c.counts.commits, "commit")
	counter(endedDesc, &c.counts.aborts, "abort")
	counter(timeoutsDesc, &c.counts.timeouts)
	counter(forgottenDesc, &c.counts.forgotten)
	for _, g := range c.node.Groups() {
		age := time.Duration(0)
		if since, hasOpen := c.oldestOpen.Get()[g.ID]; hasOpen && g.Leading.Get() != nil {
			age = time.Since(since)
		}
		gauge(oldestDesc, age.Seconds(), strconv.FormatUint(uint64(g.ID), 10))
	}
}

package requests

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/internal/replica/throttle"
)

// stages measures how long acknowledged batches took, by stage. Safe for concurrent use.
type stages struct {
	commit, visible prometheus.Histogram
}

func newStages() stages {
	stage := func(name, help string) prometheus.Histogram {
		return prometheus.NewHistogram(prometheus.HistogramOpts{Namespace: "lockstep", Name: name, Help: help,
			Buckets: []float64{.0005, .001, .002, .005, .01, .02, .05, .1, .2, .5, 1, 2, 5, 10}})
	}
	return stages{
		commit:  stage("produce_commit_seconds", "Histogram of the time from a batch's proposal to its commit, including the wait for an entry."),
		visible: stage("produce_visible_seconds", "Histogram of the time from a batch's commit until its acknowledgement, which may wait for this node's broker."),
	}
}

// noteAcknowledged reports a (possibly merged) batch's latency to the replication throttle. appends[0] has waited longest.
func (rq *Requests) noteAcknowledged(appends []*pendingAppend) {
	if rq.cfg.Acknowledged == nil || len(appends) == 0 {
		return
	}
	bytes := 0
	records := int64(0)
	for _, a := range appends {
		bytes += len(a.Part.Batch)
		records += int64(a.Part.Batch.Count())
	}
	rq.cfg.Acknowledged(time.Since(appends[0].Proposed), len(appends), throttle.Cost(bytes, records))
}

// ProducersWait reports whether a batch has no response yet. Safe for concurrent use.
func (rq *Requests) ProducersWait() bool {
	for _, g := range rq.appends {
		if !g.deadlines.empty() {
			return true
		}
	}
	return false
}

// Metrics returns this package's collectors.
func (rq *Requests) Metrics() []prometheus.Collector {
	return []prometheus.Collector{rq.stages.commit, rq.stages.visible}
}

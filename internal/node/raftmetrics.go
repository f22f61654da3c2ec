package node

import (
	"fmt"
	"sync"

	gometrics "github.com/hashicorp/go-metrics/compat"
	goprometheus "github.com/hashicorp/go-metrics/compat/prometheus"
	"github.com/prometheus/client_golang/prometheus"
)

// raftMetrics returns the metrics of hashicorp/raft. The library has one global sink, so they cover all Raft groups together. It
// is safe for concurrent use. The sink must come from go-metrics/compat, because Raft reports to the module that compat selects.
var raftMetrics = sync.OnceValues(func() (prometheus.Collector, error) {
	// The sink keeps metrics that are no longer updated. A counter that disappears
	// and starts again at zero would look like a restart.
	inner, err := goprometheus.NewPrometheusSinkFrom(goprometheus.PrometheusOpts{Registerer: prometheus.NewRegistry(), Name: "raft_sink"})
	if err != nil {
		return nil, fmt.Errorf("raft's metrics: %w", err)
	}
	sink := &bufferedSink{PrometheusSink: inner}
	cfg := gometrics.DefaultConfig("")
	cfg.EnableHostname = false
	cfg.EnableRuntimeMetrics = false // Go's own collector has them
	if _, err := gometrics.NewGlobal(cfg, sink); err != nil {
		return nil, fmt.Errorf("raft's metrics: %w", err)
	}
	return sink, nil
})

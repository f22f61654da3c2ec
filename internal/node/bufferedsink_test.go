package node

import (
	"testing"

	gometrics "github.com/hashicorp/go-metrics/compat"
	"github.com/prometheus/client_golang/prometheus"
)

func TestEveryTimingOfRaftIsCollected(t *testing.T) {
	collector, err := raftMetrics()
	if err != nil {
		t.Fatal(err)
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(collector)
	count := func() (n uint64) {
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			if f.GetName() == "test_timing" {
				n += f.GetMetric()[0].GetSummary().GetSampleCount()
			}
		}
		return n
	}
	const taken = 2*flushSamples + 7
	before := count()
	for range taken {
		gometrics.AddSample([]string{"test", "timing"}, 1)
	}
	if got := count() - before; got != taken {
		t.Errorf("%d of %d timings", got, taken)
	}
}

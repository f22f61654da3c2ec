package node

import (
	"sync"

	gometrics "github.com/hashicorp/go-metrics/compat"
	goprometheus "github.com/hashicorp/go-metrics/compat/prometheus"
	"github.com/prometheus/client_golang/prometheus"
)

// flushSamples is how many buffered timings trigger a flush.
const flushSamples = 1024

// bufferedSink buffers Raft's timing samples to keep them off the produce path. Raft records a dozen per entry, and updating a
// Prometheus summary is slow when it is not in the CPU cache.
type bufferedSink struct {
	*goprometheus.PrometheusSink

	passing sync.Mutex // held by pass

	mu      sync.Mutex // guards samples
	samples []bufferedSample
}

type bufferedSample struct {
	key    []string
	value  float32
	labels []gometrics.Label
}

// AddSample implements gometrics.MetricSink.
func (s *bufferedSink) AddSample(key []string, value float32) { s.AddSampleWithLabels(key, value, nil) }

// AddSampleWithLabels implements gometrics.MetricSink.
func (s *bufferedSink) AddSampleWithLabels(key []string, value float32, labels []gometrics.Label) {
	s.mu.Lock()
	s.samples = append(s.samples, bufferedSample{key, value, labels})
	full := len(s.samples) == flushSamples
	s.mu.Unlock()
	if full {
		go s.pass() // it ends by itself
	}
}

func (s *bufferedSink) pass() {
	s.passing.Lock()
	defer s.passing.Unlock()
	s.mu.Lock()
	samples := s.samples
	s.samples = nil
	s.mu.Unlock()
	for _, sample := range samples {
		s.PrometheusSink.AddSampleWithLabels(sample.key, sample.value, sample.labels)
	}
}

// Collect implements prometheus.Collector. It flushes the buffered samples first.
func (s *bufferedSink) Collect(ch chan<- prometheus.Metric) {
	s.pass()
	s.PrometheusSink.Collect(ch)
}

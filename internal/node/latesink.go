package node

import (
	"sync"

	gometrics "github.com/hashicorp/go-metrics"
	goprometheus "github.com/hashicorp/go-metrics/prometheus"
	"github.com/prometheus/client_golang/prometheus"
)

// lateSamples is how many timings are passed on at once.
const lateSamples = 1024

// lateSink buffers Raft's timings. Raft takes a dozen for each entry, while a producer waits, and a summary with
// quantiles is slow when it is not in the CPU's cache.
type lateSink struct {
	*goprometheus.PrometheusSink

	passing sync.Mutex // held by pass

	mu      sync.Mutex // guards samples
	samples []lateSample
}

type lateSample struct {
	key    []string
	value  float32
	labels []gometrics.Label
}

// AddSample implements gometrics.MetricSink.
func (s *lateSink) AddSample(key []string, value float32) { s.AddSampleWithLabels(key, value, nil) }

// AddSampleWithLabels implements gometrics.MetricSink.
func (s *lateSink) AddSampleWithLabels(key []string, value float32, labels []gometrics.Label) {
	s.mu.Lock()
	s.samples = append(s.samples, lateSample{key, value, labels})
	full := len(s.samples) == lateSamples
	s.mu.Unlock()
	if full {
		go s.pass() // it ends by itself
	}
}

func (s *lateSink) pass() {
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

// Collect implements prometheus.Collector. It has every timing that was taken before.
func (s *lateSink) Collect(ch chan<- prometheus.Metric) {
	s.pass()
	s.PrometheusSink.Collect(ch)
}

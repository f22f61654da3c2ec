//go:build e2e

package bench

import (
	"os"
	"slices"
	"time"

	"lockstep/e2e/bench/report"
)

// warmSamples discards the samples during which a JVM was compiling, on any side. A cold broker is slow, and a busy compiler takes
// a core from whoever is measured.
type warmSamples struct {
	patience time.Duration            // for the discarded samples of one row and side
	spent    map[string]time.Duration // by row and side
}

// newWarmSamples discards nothing if the time for warming up is fixed, which is for a first look.
func newWarmSamples(patience time.Duration) *warmSamples {
	if os.Getenv("BENCH_WARM") != "" {
		patience = 0
	}
	return &warmSamples{patience: patience, spent: map[string]time.Duration{}}
}

// take measures until a sample is warm. When the patience has run out, it returns a cold one, which the report then names.
func (w *warmSamples) take(row string, s *side, measure func() report.Sample) report.Sample {
	key := row + " " + s.variant.Of(s.Name)
	for {
		begin := time.Now()
		sample := measure()
		if !sample.IsCold() || w.spent[key] >= w.patience {
			return sample
		}
		w.spent[key] += time.Since(begin)
	}
}

// allCompilerSeconds is compilerSeconds of the JVMs of all sides, and of the Java producer.
func (b *bench) allCompilerSeconds() float64 {
	return compilerSeconds(slices.Concat(b.servers(), b.clientJVMs()))
}

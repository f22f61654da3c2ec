//go:build e2e

package bench

import (
	"os"
	"slices"
	"time"

	"lockstep/e2e/bench/features"
	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

// repeatSpan is how long a round repeats an operation that needs no preparation.
const repeatSpan = 150 * time.Millisecond

// measure takes a row's samples in alternating rounds.
func (f *featureBench) measure(result *features.Result) {
	if f.results.Large {
		defer f.forbidElections()()
	}

	row, sides := result.Row, f.sidesFor(result.Row)
	round := map[*featureSide]func() []report.Sample{}
	for _, s := range sides {
		round[s] = f.prepare(s, row)
	}
	f.quiet(f.t.Context())

	for n := range f.rounds {
		for _, s := range inTurn(sides, n) {
			if s == f.lockstep {
				result.Lockstep = append(result.Lockstep, round[s]()...)
			} else {
				result.Native = append(result.Native, round[s]()...)
			}
		}
	}
}

// prepare returns a function that takes a side's samples of one round.
func (f *featureBench) prepare(s *featureSide, row features.Row) func() []report.Sample {
	if row.Kind == features.Delivery {
		return func() []report.Sample {
			return []report.Sample{f.warm.take(row.ID(), s.side, func() report.Sample { return f.deliver(s, row) })}
		}
	}

	session := features.NewSession(f.t, s.cluster)
	op := row.Prepare(session, row.Size)
	if op.Repeats() && row.Kind == features.Request {
		op.Timed() // opens connections, and finds leaders and coordinators
	}

	warmSample := func() report.Sample {
		return f.warm.take(row.ID(), s.side, func() report.Sample { return f.sample(s, row, op) })
	}
	if !row.HasRatio() {
		warmSample = func() report.Sample { return f.sample(s, row, op) }
	}

	profiled := false
	return func() []report.Sample {
		samples := []report.Sample{warmSample()}
		// A single short operation scatters most, and its time depends on the node that gets it.
		for !op.Repeats() && row.Kind < features.Command && (row.Size == 1 || row.Kind == features.Beside) && len(samples) < 3 {
			samples = append(samples, warmSample())
		}

		if s == f.lockstep {
			session.WantSent(row.APIs)
			if os.Getenv("BENCH_PROFILE") != "" && !profiled && !row.Reference {
				f.profileOnce(row, op, time.Duration(samples[0][features.Time]*float64(time.Millisecond)))
				profiled = true
			}
		}
		return samples
	}
}

// sample times an operation once, or as often as fits into repeatSpan if it can be repeated.
func (f *featureBench) sample(s *featureSide, row features.Row, op features.Operation) report.Sample {
	// A change of many items leaves work behind. That work belongs to the costs of the change, and not to the next operation.
	settle := func() {
		if !op.Repeats() && row.Size > 1 && row.Kind != features.Beside {
			f.quiet(f.t.Context())
		}
	}
	call(op.Before, settle)

	m := &meter{b: f.bench, side: s.side}
	counters := m.readCounters()
	stopProduce := f.watchProduce()
	cpu := s.cpuWithoutCompilers()

	var times harness.Latencies
	compiled, begin := f.allCompilerSeconds(), time.Now()
	for times.Count() == 0 || op.Repeats() && time.Since(begin) < repeatSpan {
		start := time.Now()
		op.Timed()
		times.Add(time.Since(start))
	}
	compilers := (f.allCompilerSeconds() - compiled) / time.Since(begin).Seconds()
	settle()

	cpu = s.cpuWithoutCompilers() - cpu
	counted := growth(counters, m.readCounters())
	operations := float64(times.Count())
	sample := report.Sample{
		features.Time:          times.At(0.5),
		report.AllCompilersCPU: compilers,
		features.CPU:           1000 * max(cpu, 0) / operations,
		features.Requests:      counted[report.BrokerRequests] / operations,
	}
	if s.Cluster != nil {
		sample[features.Entries] = counted["lockstep_raft_last_index"] / float64(len(s.nodes())) / operations
	}
	stopProduce(sample)

	call(op.After, settle)
	return sample
}

// cpuWithoutCompilers returns the seconds that the side's servers have run so far.
func (s *side) cpuWithoutCompilers() float64 {
	return cpuOf(slices.Concat(s.proxies(), s.jvms())) - compilerSeconds(s.jvms())
}

// watchProduce returns a function that adds the steady producer's p99 since this call to a sample. It does nothing outside the large mode.
func (f *featureBench) watchProduce() (stop func(report.Sample)) {
	if f.steady == nil {
		return func(report.Sample) {}
	}

	f.flush(f.t.Context(), f.steady)
	f.steady.lat.Reset()
	begin := time.Now()
	return func(sample report.Sample) {
		harness.Pause(f.t.Context(), time.Second-time.Since(begin)) // a p99 needs some hundred records
		f.flush(f.t.Context(), f.steady)
		sample[features.ProduceP99] = f.steady.lat.At(0.99)
	}
}

// deliver takes a sample as make bench does, and returns its costs for one record.
func (f *featureBench) deliver(s *featureSide, row features.Row) report.Sample {
	f.wake(s.Name)
	defer f.wake(report.Lockstep)
	if os.Getenv("BENCH_PROFILE") != "" && s == f.lockstep {
		f.profiles = row.ID()
		defer func() { f.profiles = "" }()
	}

	load := report.WarmingLoad
	load.Rate = float64(row.Size)
	f.migratedTopic(f.t.Context(), s.side, load.Partitions)
	stopProduce := f.watchProduce()
	measured := f.delivery(s.side, report.Row{Load: load})

	records := measured[report.Records]
	sample := report.Sample{
		features.Time:          measured[report.Delivery],
		report.AllCompilersCPU: measured[report.AllCompilersCPU],
		features.CPU:           1000 * (measured[report.ProxyCPU] + measured[report.BrokerCPU] - measured[report.CompilerCPU]) / records,
		features.Requests:      measured[report.BrokerRequests] / records,
	}
	if s.Cluster != nil {
		sample[features.Entries] = measured[report.RaftEntries] / records
	}
	stopProduce(sample)
	return sample
}

// profileOnce profiles the nodes during further operations, so that the profiler does not change the figures.
func (f *featureBench) profileOnce(row features.Row, op features.Operation, took time.Duration) {
	const lead = 100 * time.Millisecond // for the profilers to start
	f.profiles = row.ID()
	defer func() { f.profiles = "" }()
	call(op.Before)

	span := max(2*time.Second, took*3/2)
	wait := f.profile(f.t.Context(), f.lockstep.side, span)
	defer wait()
	harness.Pause(f.t.Context(), lead)
	op.Timed()
	for begin := time.Now(); op.Repeats() && time.Since(begin) < span-took; {
		op.Timed()
	}
	wait()
	call(op.After)
}

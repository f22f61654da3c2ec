//go:build e2e

package bench

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

// meter measures what a sample costs. What is slow to ask is asked while its clock stands.
type meter struct {
	b        *bench
	side     *side
	begin    time.Time
	cpu      map[string]float64
	switches float64
	counters map[string]float64
	profiled func()
}

// startMeter also starts the profiles, which last for so long.
func (b *bench) startMeter(ctx context.Context, s *side, profile time.Duration) *meter {
	for _, p := range s.proxies() { // forget the largest resident size (proc(5), clear_refs)
		b.must(os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", p.PID), []byte("5"), 0))
	}
	m := &meter{b: b, side: s}
	m.counters = m.readCounters()
	m.profiled = b.profile(ctx, s, profile)
	m.switches, m.cpu, m.begin = contextSwitches(s.proxies()), m.readCPU(), time.Now()
	return m
}

// stop returns the sample of so many records, and how long it took.
func (m *meter) stop(records int64, size int) (s report.Sample, seconds float64) {
	seconds = time.Since(m.begin).Seconds()
	cpu, switches := growth(m.cpu, m.readCPU()), contextSwitches(m.side.proxies())-m.switches
	counted := growth(m.counters, m.readCounters())
	m.profiled()
	bytes := float64(records) * float64(size)
	mib, machines := bytes/(1<<20), float64(m.side.Copies)
	s = report.Sample{report.Records: float64(records) / seconds, report.MiB: mib / seconds}
	for figure, used := range cpu {
		s[figure] = used / seconds
	}
	s[report.CompilerCPU] = max(counted[report.CompilerCPU], 0) / seconds // a compiler's thread may end
	s[report.AllCompilersCPU] = max(counted[report.AllCompilersCPU], 0) / seconds
	s[report.BrokerRequests] = counted[report.BrokerRequests] / seconds
	s.Set(report.Written, counted[report.Written]/bytes)
	s.Set(report.NodeCost, 1000*(cpu[report.ProxyCPU]+cpu[report.BrokerCPU])/machines/mib)
	if m.side.Cluster == nil {
		delete(s, report.ProxyCPU)
		return s, seconds
	}
	s.Set(report.ProxyCost, 1000*cpu[report.ProxyCPU]/machines/mib)
	s.Set(report.RecordCPU, 1000*cpu[report.ProxyCPU]/float64(records))
	s.Set(report.RecordSwitches, switches/float64(records))
	s[report.RaftEntries] = counted["lockstep_raft_last_index"] / machines / seconds
	s.Set(report.Parts, counted["lockstep_raft_merged_parts_total"]/counted["lockstep_raft_merged_batches_total"])
	s[report.Peak] = harness.Used(m.side.proxies()).Peak / (1 << 20)
	for figure, stage := range map[string]string{report.Queue: "queue", report.Commit: "commit", report.Visible: "visible"} {
		if median, ok := histogramMedian(counted, "lockstep_produce_"+stage+"_seconds"); ok {
			s.Set(figure, 1000*median)
		}
	}
	return s, seconds
}

func growth(before, after map[string]float64) map[string]float64 {
	for name := range after {
		after[name] -= before[name]
	}
	return after
}

// readCPU returns seconds. The client is this process, the Java producer, and the tools that it has waited for.
func (m *meter) readCPU() map[string]float64 {
	cpu := map[string]float64{report.ProxyCPU: cpuOf(m.side.proxies()), report.BrokerCPU: cpuOf(m.side.jvms()), report.MachineCPU: busySeconds()}
	own := append(m.side.proxies(), m.side.jvms()...)
	cpu[report.RestingCPU] = cpuOf(slices.DeleteFunc(m.b.servers(), func(p *harness.Process) bool { return slices.Contains(own, p) }))
	cpu[report.ClientCPU] = cpuOf(m.b.clientJVMs())
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var u syscall.Rusage
		m.b.must(syscall.Getrusage(who, &u))
		cpu[report.ClientCPU] += float64(u.Utime.Nano()+u.Stime.Nano()) / 1e9
	}
	return cpu
}

// readCounters has the nodes' metrics, too, added up over nodes and Raft groups.
func (m *meter) readCounters() map[string]float64 {
	jvms := m.side.jvms()
	requests, err := m.b.counter.count(jvms)
	m.b.must(err)
	counters := map[string]float64{report.BrokerRequests: requests, report.CompilerCPU: compilerSeconds(jvms),
		report.AllCompilersCPU: m.b.allCompilerSeconds(), report.Written: harness.Used(append(jvms, m.side.proxies()...)).Written}
	for _, n := range m.side.nodes() {
		text, err := get(m.b.t.Context(), n, "/metrics")
		m.b.must(err)
		for line := range strings.Lines(string(text)) {
			if f := strings.Fields(line); len(f) == 2 {
				name, _, _ := strings.Cut(f[0], "{group=")
				v, _ := strconv.ParseFloat(f[1], 64)
				counters[name] += v
			}
		}
	}
	return counters
}

// histogramMedian interpolates within the bucket, as Prometheus does.
func histogramMedian(metrics map[string]float64, name string) (float64, bool) {
	counts := map[float64]float64{}
	for key, n := range metrics {
		if bound, ok := strings.CutPrefix(key, name+`_bucket{le="`); ok {
			b, _ := strconv.ParseFloat(strings.TrimSuffix(bound, `"}`), 64)
			counts[b] = n
		}
	}
	var lower, below float64
	half := metrics[name+"_count"] / 2
	for _, b := range slices.Sorted(maps.Keys(counts)) {
		if n := counts[b]; n >= half && n > below {
			return lower + (b-lower)*(half-below)/(n-below), true
		}
		lower, below = b, counts[b]
	}
	return 0, false
}

// cpuOf is the seconds that processes ran, by their CPU clocks (clock_getcpuclockid(3)).
// /proc counts in ticks, which are too coarse for an idle node.
func cpuOf(ps []*harness.Process) (seconds float64) {
	for _, p := range ps {
		var ts unix.Timespec
		if unix.ClockGettime(int32(^p.PID<<3|2), &ts) == nil { // else it has ended
			seconds += float64(ts.Nano()) / 1e9
		}
	}
	return seconds
}

// compilerSeconds is how long the threads of the JVMs' compilers ran.
func compilerSeconds(jvms []*harness.Process) (seconds float64) {
	for _, p := range jvms {
		tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", p.PID))
		for _, task := range tasks {
			if name, _ := os.ReadFile(task + "/comm"); strings.Contains(string(name), "CompilerT") {
				var ns float64
				stat, _ := os.ReadFile(task + "/schedstat")
				_, _ = fmt.Sscan(string(stat), &ns) // 0 if it has ended
				seconds += ns / 1e9
			}
		}
	}
	return seconds
}

// contextSwitches are those of all threads. Go ends none of its own.
func contextSwitches(ps []*harness.Process) (n float64) {
	for _, p := range ps {
		tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", p.PID))
		for _, task := range tasks {
			var ran, waited, turns float64
			stat, _ := os.ReadFile(task)
			_, _ = fmt.Sscan(string(stat), &ran, &waited, &turns) // 0 if it has ended
			n += turns
		}
	}
	return n
}

// busySeconds are the seconds that all cores were not idle (proc(5), stat).
func busySeconds() (s float64) {
	raw, _ := os.ReadFile("/proc/stat")
	line, _, _ := strings.Cut(string(raw), "\n")
	for i, f := range strings.Fields(line) {
		if v, err := strconv.ParseFloat(f, 64); err == nil && i != 4 && i != 5 && i < 9 { // idle, iowait; guests are in user
			s += v / 100
		}
	}
	return s
}

func get(ctx context.Context, n *harness.Node, path string) ([]byte, error) {
	url, client := n.AdminURL()+path, n.AdminClient()
	client.Timeout = 0 // a profile takes longer
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, resp.Status, body)
	}
	return body, err
}

// profileAs names the profiles of a side's next sample, if there are to be any.
func (b *bench) profileAs(s *side, row report.Row) {
	b.profiles = ""
	if os.Getenv("BENCH_PROFILE") != "" && (s.Name == report.Lockstep || s.Name == report.Older) {
		b.profiles = fmt.Sprintf("%s.round%d", row.ID, len(b.run.Samples[row.ID][s.variant.Of(s.Name)])+1)
		if s.Name == report.Older {
			b.profiles = "older." + b.profiles
		}
		if s.variant.Name != "" {
			b.profiles = strings.ReplaceAll(s.variant.Name, "/", "_") + "." + b.profiles
		}
	}
}

// profile has each node write a CPU profile of the time to come.
func (b *bench) profile(ctx context.Context, s *side, d time.Duration) (wait func()) {
	var wg sync.WaitGroup
	if b.profiles == "" {
		return wg.Wait
	}
	for _, n := range s.nodes() {
		path := filepath.Join(b.dir, fmt.Sprintf("%s.node%d.pprof", b.profiles, n.ID))
		wg.Go(func() {
			profile, err := get(ctx, n, fmt.Sprintf("/profile?seconds=%g", min(d.Seconds(), 60)))
			if err == nil {
				err = os.WriteFile(path, profile, 0o644)
			}
			if err != nil && ctx.Err() == nil {
				b.t.Errorf("profile of node %d: %v", n.ID, err)
			}
		})
	}
	return wg.Wait
}

// requestCounter asks brokers how many requests they have served, by testdata/RequestCounts.java.
type requestCounter struct {
	in    io.Writer
	out   *bufio.Reader
	asked map[int]bool
}

func startRequestCounter(t *testing.T, args ...string) *requestCounter {
	cmd := exec.Command(harness.Kafka(t).Java, "-Xmx64m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "testdata/RequestCounts.java")
	cmd.Args = append(cmd.Args, args...)
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	if err := errors.Join(err, err2); err != nil {
		t.Fatal(err)
	}
	p, err := harness.StartProcess("request-counts", cmd)
	if err != nil {
		t.Fatal(err)
	}
	c := &requestCounter{in: in, out: bufio.NewReader(out), asked: map[int]bool{}}
	t.Cleanup(func() {
		if err := p.Kill9(); err != nil {
			t.Error(err)
		}
		for pid := range c.asked { // a JVM that is killed leaves the socket by which it was asked
			_ = os.Remove(fmt.Sprintf("/tmp/.java_pid%d", pid))
		}
	})
	return c
}

func (c *requestCounter) count(jvms []*harness.Process) (sum float64, err error) {
	for _, p := range jvms {
		c.asked[p.PID] = true
		var n float64
		if _, err = fmt.Fprintln(c.in, p.PID); err == nil {
			_, err = fmt.Fscanln(c.out, &n)
		}
		if err != nil {
			return 0, fmt.Errorf("count the requests of %s: %w", p.Name, err)
		}
		sum += n
	}
	return sum, nil
}

// Package logqueue buffers a node's log, so that logging never blocks. The output may block indefinitely: a pipe that nobody
// reads, or a file on a frozen disk.
package logqueue

import (
	"bytes"
	"io"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

const (
	// limit is how many bytes may wait, each line counted with lineOverhead.
	limit        = 1 << 20
	lineOverhead = 48
	// closeWait is how long the end of the process waits for the output.
	closeWait = 2 * time.Second
	// blockedAfter is how long a write may block before lockstep status warns.
	blockedAfter = 5 * time.Second
	// shownFor is how long lockstep status warns of dropped lines.
	shownFor = 10 * time.Minute
)

// Queue is an io.Writer that never waits. When it is full it drops its oldest lines: the newest
// say why a node stops. Any goroutine may call all methods.
type Queue struct {
	prometheus.Collector // of the dropped lines

	out     io.Writer
	report  func(dropped int64)
	wake    chan struct{} // capacity 1
	drained chan struct{} // closed when run has returned

	mu         sync.Mutex // guards what follows
	lines      [][]byte
	bytes      int
	closed     bool
	writeBegan time.Time // zero between writes
	dropped    int64
	droppedAt  time.Time
}

// New returns a queue that writes to out until Close. Once out takes lines again, report is called
// with the number of those that were dropped, and may write to out.
func New(out io.Writer, report func(dropped int64)) *Queue {
	q := &Queue{out: out, report: report, wake: make(chan struct{}, 1), drained: make(chan struct{})}
	q.Collector = prometheus.NewCounterFunc(prometheus.CounterOpts{Namespace: "lockstep", Name: "log_lines_dropped_total",
		Help: "Log lines that this node dropped because its log output was blocked."}, func() float64 { return float64(q.droppedSoFar()) })
	go q.run()
	return q
}

// Write implements io.Writer. Each call has one line, or several that belong together. It truncates
// input that would take more than half of the queue.
func (q *Queue) Write(p []byte) (int, error) {
	line := bytes.Clone(p[:min(len(p), limit/2)])
	if len(line) < len(p) {
		line[len(line)-1] = '\n'
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lines = append(q.lines, line)
	q.bytes += len(line) + lineOverhead
	for q.bytes > limit {
		q.takeOldest()
		q.noteDropped()
	}
	watch.Signal(q.wake)
	return len(p), nil
}

// takeOldest is called with q.mu held.
func (q *Queue) takeOldest() []byte {
	line := q.lines[0]
	q.lines[0] = nil
	q.lines = q.lines[1:]
	q.bytes -= len(line) + lineOverhead
	return line
}

// noteDropped is called with q.mu held.
func (q *Queue) noteDropped() {
	q.dropped++
	q.droppedAt = time.Now()
}

func (q *Queue) droppedSoFar() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// run writes each line by itself, so that lines of processes that share a pipe do not mix.
func (q *Queue) run() {
	defer close(q.drained)
	var reported int64
	for {
		line, ok := q.next()
		if !ok {
			return
		}
		if _, err := q.out.Write(line); err != nil {
			q.mu.Lock()
			q.noteDropped()
			q.mu.Unlock()
		} else if dropped := q.droppedSoFar(); dropped > reported {
			q.report(dropped - reported)
			reported = dropped
		}
	}
}

// next waits for a line. It reports false when the queue is closed and empty.
func (q *Queue) next() ([]byte, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.writeBegan = time.Time{}
	for len(q.lines) == 0 {
		if q.closed {
			return nil, false
		}
		q.mu.Unlock()
		<-q.wake
		q.mu.Lock()
	}
	q.writeBegan = time.Now()
	return q.takeOldest(), true
}

// Close returns when the output has taken all lines, or after closeWait.
func (q *Queue) Close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	watch.Signal(q.wake)
	select {
	case <-q.drained:
	case <-time.After(closeWait):
	}
}

// Findings are for monitor.Config.Findings. The node works without its log, so they are warnings.
func (q *Queue) Findings() []finding.Finding {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case !q.writeBegan.IsZero() && time.Since(q.writeBegan) >= blockedAfter:
		return []finding.Finding{finding.New(finding.LogOutputBlocked, "the output of its log is blocked, and %d lines were dropped so far", q.dropped)}
	case q.dropped > 0 && time.Since(q.droppedAt) < shownFor:
		return []finding.Finding{finding.New(finding.LogOutputBlocked, "the output of its log did not take %d lines, which were dropped", q.dropped)}
	}
	return nil
}

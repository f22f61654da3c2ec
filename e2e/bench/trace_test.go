//go:build e2e

package bench

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/bench/stages"
	"lockstep/e2e/harness"
)

// TestBenchTrace prints where the time of a single record goes, beside what the disk and a socket take alone. README.md has the
// method.
func TestBenchTrace(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	b := newBench(t)
	b.warmUp(b.rows)
	s := b.wake(report.Lockstep)
	b.secure(s)

	var columns []stages.Column
	var notes strings.Builder
	for _, turn := range b.turns(b.rows) {
		b.vary(s, turn.variant)
		for _, row := range b.rows {
			title := turn.variant.Of(fmt.Sprintf("%.0f a second", row.Load.Rate))
			untraced := b.delivery(s, row)[report.Delivery]
			columns = append(columns, b.trace(s, row, title))
			fmt.Fprintf(&notes, "%s: %.0f without the tracer; %s\n", title, 1000*untraced, b.floor(s, row.Load.Rate))
		}
	}

	const leastStep = 5
	text := stages.Table(columns, float64(harness.EnvInt(t, "BENCH_LEAST", leastStep))) + "\n" + notes.String()
	b.must(os.WriteFile(filepath.Join(b.dir, "stages.md"), []byte(text), 0o644))
	t.Logf("microseconds on %s; the traces are in %s\n%s", b.run.Machine, b.dir, text)
}

// trace runs a row while all nodes are traced.
func (b *bench) trace(s *side, row report.Row, title string) stages.Column {
	b.clientTimes = &clientTimes{records: map[uint64]*stages.Record{}}
	defer func() { b.clientTimes = nil }()

	traces := make([][]byte, len(s.nodes()))
	b.deliver(s, row, func(ctx context.Context, p *producers, d time.Duration) {
		if d < b.span { // the load before the sample
			p.paceFor(ctx, d)
			b.clientTimes.take()
			return
		}

		defer p.pace(ctx, 1)()
		var all errgroup.Group
		for i, n := range s.nodes() {
			all.Go(func() (err error) {
				traces[i], err = get(ctx, n, fmt.Sprintf("/trace?seconds=%g", d.Seconds()))
				return err
			})
		}
		b.must(all.Wait())
	})

	cluster := stages.Cluster{}
	for i, n := range s.nodes() {
		name := fmt.Sprintf("%s.node%d.trace", strings.ReplaceAll(s.variant.Of(row.ID), "/", "_"), n.ID)
		b.must(os.WriteFile(filepath.Join(b.dir, name), traces[i], 0o644))
		node, err := stages.Read(bytes.NewReader(traces[i]))
		b.must(err)
		cluster[int64(n.ID)] = node
	}
	column, err := cluster.Column(title, b.clientTimes.take())
	b.must(err)
	return column
}

// clientTimes notes when records pass the clients' sockets. It finds them there by their stamps. A nil one notes nothing.
type clientTimes struct {
	mu      sync.Mutex
	records map[uint64]*stages.Record // by stamp
}

// options makes a client report to c.
func (c *clientTimes) options() []kgo.Opt {
	if c == nil {
		return nil
	}
	return []kgo.Opt{kgo.Dialer(func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return timedConn{conn, c}, nil
	})}
}

// update changes the records whose stamps are in data.
func (c *clientTimes) update(data []byte, change func(*stages.Record)) {
	if c == nil {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		before, after, found := bytes.Cut(data, stampEnd)
		if !found || len(before) < 8 {
			return
		}
		due := binary.BigEndian.Uint64(before[len(before)-8:])
		if c.records[due] == nil {
			c.records[due] = &stages.Record{Due: origin.Add(time.Duration(due))}
		}
		change(c.records[due])
		data = after
	}
}

func (c *clientTimes) noteConsumed(consumed *kgo.Record) {
	c.update(consumed.Value, func(r *stages.Record) {
		r.Partition = consumed.Partition
		r.Offset = consumed.Offset
		r.Consumed = time.Now()
	})
}

// take returns the records that have all their times, and forgets all.
func (c *clientTimes) take() (complete []stages.Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.records {
		if !r.Written.IsZero() && !r.Read.IsZero() && !r.Consumed.IsZero() {
			complete = append(complete, *r)
		}
	}
	clear(c.records)
	return complete
}

type timedConn struct {
	net.Conn
	times *clientTimes
}

func (c timedConn) Write(p []byte) (int, error) {
	c.times.update(p, func(r *stages.Record) { r.Written = time.Now() })
	return c.Conn.Write(p)
}

func (c timedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.times.update(p[:n], func(r *stages.Record) { r.Read = time.Now() })
	return n, err
}

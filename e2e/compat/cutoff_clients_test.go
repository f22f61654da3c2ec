//go:build e2e

package compat

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

const (
	steadyPartitions = 6
	steadyEvery      = 500 * time.Millisecond
)

// The settings that docs/applications/client-settings.md gives for a machine that loses power.
var (
	impatientJava       = []string{"request.timeout.ms=5000", "socket.connection.setup.timeout.ms=2000", "socket.connection.setup.timeout.max.ms=5000"}
	impatientLibrdkafka = []string{"socket.timeout.ms=5000", "request.timeout.ms=5000", "socket.connection.setup.timeout.ms=2000"}
	impatientFranz      = []kgo.Opt{kgo.RequestTimeoutOverhead(2 * time.Second), kgo.ProduceRequestTimeout(3 * time.Second),
		kgo.FetchMaxWait(time.Second), kgo.DialTimeout(2 * time.Second), kgo.MetadataMinAge(time.Second)}
)

// steady runs producers and consumers of three libraries. Producers write one topic. Consumers
// read another, which a client of the test keeps filled, so that they wait for no producer.
type steady struct {
	t             *testing.T
	dir, python   string // dir has the class Steady
	seeds         []string
	written, read string
	crowds        []*crowd
}

// crowd is the clients of one library that began together. All print as Steady.java does.
type crowd struct {
	library, label string
	count          int // of producers, and of consumers
	lines          *harness.Lines
}

// start adds clients of each library. They end with the test.
func (s *steady) start(label string, count int, impatient bool) {
	add := func(library string) io.Writer {
		c := &crowd{library: library, label: label, count: count, lines: harness.NewLines()}
		s.crowds = append(s.crowds, c)
		return c.lines
	}
	args := []string{strings.Join(s.seeds, ","), s.written, s.read, strconv.Itoa(steadyPartitions), strconv.Itoa(count)}
	java, rd, franz := args, args, []kgo.Opt(nil)
	if impatient {
		java, rd, franz = slices.Concat(args, impatientJava), slices.Concat(args, impatientLibrdkafka), impatientFranz
	}
	dist, name := harness.Kafka(s.t), s.written+"-"+strings.ReplaceAll(label, " ", "-")
	flags := dist.JVMFlags(256, filepath.Join(s.dir, name+"-java.log"))
	flags[len(flags)-1] += ":" + s.dir // the class path is the last of the flags
	s.spawn(name+"-java", add("Java"), exec.Command(dist.Java, slices.Concat(flags, []string{"Steady"}, java)...))
	s.spawn(name+"-librdkafka", add("librdkafka"), exec.Command(s.python, append([]string{"-B", "compat/python/steady.py"}, rd...)...))
	out := add("franz-go")
	for i := range count {
		s.produce(sayTo(out, "producer", i), s.written, franz...)
		s.consume(sayTo(out, "consumer", i), franz...)
	}
}

func (s *steady) spawn(name string, out io.Writer, cmd *exec.Cmd) {
	log, err := os.Create(filepath.Join(s.dir, name+".err.log"))
	if err != nil {
		s.t.Fatal(err)
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = out, log
	p, err := harness.StartProcess(name, cmd)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		if err := p.Kill9(); err != nil {
			s.t.Error(err)
		}
	})
}

func sayTo(out io.Writer, role string, n int) func(any) {
	return func(what any) { fmt.Fprintf(out, "%s/%d %v %d\n", role, n, what, time.Now().UnixMilli()) }
}

// franz runs a client until the test ends.
func (s *steady) franz(opts []kgo.Opt, run func(context.Context, *kgo.Client)) {
	ctx := s.t.Context()
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(s.seeds...), kgo.WithContext(ctx))...)
	if err != nil {
		s.t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		defer cl.Close()
		run(ctx, cl)
	})
	s.t.Cleanup(wg.Wait)
}

func (s *steady) produce(say func(any), topic string, opts ...kgo.Opt) {
	say("began")
	s.franz(append([]kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner())}, opts...), func(ctx context.Context, cl *kgo.Client) {
		for tick := time.Tick(steadyEvery); ctx.Err() == nil; <-tick {
			for p := range int32(steadyPartitions) {
				cl.Produce(ctx, &kgo.Record{Topic: topic, Partition: p, Value: []byte("x")}, func(_ *kgo.Record, err error) {
					if err == nil {
						say(p)
					} else if ctx.Err() == nil {
						say("failed")
					}
				})
			}
		}
	})
}

func (s *steady) consume(say func(any), opts ...kgo.Opt) {
	say("began")
	s.franz(append([]kgo.Opt{kgo.ConsumerGroup(rand.Text()), kgo.ConsumeTopics(s.read)}, opts...), func(ctx context.Context, cl *kgo.Client) {
		for ctx.Err() == nil {
			cl.PollFetches(ctx).EachPartition(func(p kgo.FetchTopicPartition) {
				if len(p.Records) > 0 {
					say(p.Partition)
				}
			})
		}
	})
}

// fill keeps the consumers' topic filled, with a client that gives up on a node at once.
func (s *steady) fill() {
	s.produce(func(any) {}, s.read, kgo.RequestTimeoutOverhead(time.Second), kgo.ProduceRequestTimeout(time.Second),
		kgo.DialTimeout(500*time.Millisecond), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))
}

// activity is what one client has printed.
type activity struct {
	began  time.Time
	at     [steadyPartitions][]time.Time
	failed int
}

// activities returns that of each producer, or of each consumer.
func (c *crowd) activities(role string) []activity {
	all := make([]activity, c.count)
	for _, line := range c.lines.Snapshot() {
		var n int
		var what string
		var ms int64
		if _, err := fmt.Sscanf(line, role+"/%d %s %d", &n, &what, &ms); err != nil {
			continue
		}
		a, at := &all[n], time.UnixMilli(ms)
		if p, err := strconv.Atoi(what); err == nil {
			a.at[p] = append(a.at[p], at)
		} else if what == "began" {
			a.began = at
		} else {
			a.failed++
		}
	}
	return all
}

// pause is the longest time between from and to in which the client did nothing on one of the
// partitions. back says that it was not still waiting for that at the end.
func (a *activity) pause(from, to time.Time) (longest time.Duration, back bool) {
	if a.began.After(from) {
		from = a.began
	}
	back = true
	for _, times := range a.at {
		last := from
		for _, at := range times {
			if at.After(last) && at.Before(to) {
				longest, last = max(longest, at.Sub(last)), at
			}
		}
		longest, back = max(longest, to.Sub(last)), back && last.After(from) && to.Sub(last) < 5*time.Second
	}
	return longest, back
}

var steadyRoles = []string{"producer", "consumer"}

// awaitBusy returns nil when every client uses every partition.
func (s *steady) awaitBusy() error {
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	defer cancel()
	return harness.WaitUntil(ctx, time.Second, func(context.Context) error { return s.busy() })
}

// busy returns an error unless every client has lately used every partition.
func (s *steady) busy() error {
	for _, c := range s.crowds {
		for _, role := range steadyRoles {
			for n, a := range c.activities(role) {
				if _, back := a.pause(time.Time{}, time.Now()); !back {
					return fmt.Errorf("%s %s %d (%s) does not use every partition", c.library, role, n, c.label)
				}
			}
		}
	}
	return nil
}

//go:build e2e

package compat

import (
	"context"
	"fmt"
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

const steadyEvery = 500 * time.Millisecond

// The libraries. The first three are judged.
const (
	libJava        = "Java"
	libRdkafka     = "librdkafka"
	libFranz       = "franz-go"
	libSarama      = "sarama"
	libKafkaJS     = "KafkaJS"
	libKafkaPython = "kafka-python"
)

var (
	judgedLibraries = []string{libJava, libRdkafka, libFranz}
	allLibraries    = []string{libJava, libRdkafka, libFranz, libSarama, libKafkaJS, libKafkaPython}
)

// steadySettings are what clients of the judged libraries have beside their defaults.
type steadySettings struct {
	java, librdkafka []string
	franz            []kgo.Opt
}

// impatient are those that docs/applications/client-settings.md gives for a machine that loses power.
var impatient = steadySettings{
	java:       []string{"request.timeout.ms=5000", "socket.connection.setup.timeout.ms=2000", "socket.connection.setup.timeout.max.ms=5000"},
	librdkafka: []string{"socket.timeout.ms=5000", "request.timeout.ms=5000", "socket.connection.setup.timeout.ms=2000"},
	franz: []kgo.Opt{kgo.RequestTimeoutOverhead(2 * time.Second), kgo.ProduceRequestTimeout(3 * time.Second),
		kgo.FetchMaxWait(time.Second), kgo.DialTimeout(2 * time.Second), kgo.MetadataMinAge(time.Second)},
}

// steady runs producers and consumers. Producers write one topic. Consumers read another, which the test keeps filled, so that
// they wait for no producer.
type steady struct {
	t *testing.T
	*cutBench
	seeds         []string
	written, read string
	partitions    int
	crowds        []*crowd
}

// crowd is the clients of one library that began together. They are named, and print, as in Steady.java.
type crowd struct {
	library, label string
	clients        []string
	partitions     int
	lines          *harness.Lines
}

func (c *crowd) tag() string { return c.library + "-" + strings.ReplaceAll(c.label, " ", "-") }

// ofEachRole returns the names of some clients of each role.
func ofEachRole(count int, roles ...string) (names []string) {
	for _, role := range roles {
		for n := range count {
			names = append(names, role+"/"+strconv.Itoa(n))
		}
	}
	return names
}

func roleOf(client string) string {
	role, _, _ := strings.Cut(client, "/")
	return role
}

// usedBy returns those of count partitions that a client uses.
func usedBy(client string, count int) (all []int32) {
	_, only, limited := strings.Cut(client, "@")
	for p := range count {
		if !limited || only == strconv.Itoa(p) {
			all = append(all, int32(p))
		}
	}
	return all
}

// startEach adds producers and consumers of each judged library.
func (s *steady) startEach(label string, count int, settings steadySettings) {
	for _, library := range judgedLibraries {
		s.start(library, label, ofEachRole(count, "producer", "consumer"), settings)
	}
}

// start adds clients of a library. They end with the test.
func (s *steady) start(library, label string, clients []string, settings steadySettings) {
	c := &crowd{library: library, label: label, clients: clients, partitions: s.partitions, lines: harness.NewLines()}
	s.crowds = append(s.crowds, c)

	name := s.written + "-" + c.tag()
	args := []string{strings.Join(s.seeds, ","), s.written, s.read, strconv.Itoa(s.partitions), c.tag(), strings.Join(clients, ",")}
	switch library {
	case libJava:
		dist := harness.Kafka(s.t)
		flags := dist.JVMFlags(256, filepath.Join(s.dir, name+".log"))
		flags[len(flags)-1] += ":" + s.dir // the class path is the last of the flags
		s.spawn(name, c, exec.Command(dist.Java, slices.Concat(flags, []string{"Steady"}, args, settings.java)...))
	case libRdkafka, libKafkaPython:
		s.spawn(name, c, exec.Command(s.python, slices.Concat([]string{"-B", "compat/python/steady.py", library}, args, settings.librdkafka)...))
	case libKafkaJS:
		cmd := exec.Command("node", append([]string{"compat/node/steady.js"}, args...)...)
		cmd.Env = append(os.Environ(), s.nodeEnv...)
		s.spawn(name, c, cmd)
	default:
		s.startInGo(c, settings.franz)
	}
}

func (s *steady) spawn(name string, c *crowd, cmd *exec.Cmd) {
	log, err := os.Create(filepath.Join(s.dir, name+".err.log"))
	if err != nil {
		s.t.Fatal(err)
	}
	defer log.Close()

	cmd.Stdout, cmd.Stderr = c.lines, log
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

// fill keeps the consumers' topic filled. Each node gets the records of what it says it leads, so a silent one delays nothing.
func (s *steady) fill(nodes []string) {
	var feeders sync.WaitGroup
	s.t.Cleanup(feeders.Wait)
	for i, addr := range nodes {
		feeders.Go(func() {
			for tick := time.Tick(steadyEvery); s.t.Context().Err() == nil; <-tick {
				s.feed(addr, int32(i+1))
			}
		})
	}
}

func (s *steady) feed(addr string, id int32) {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Second)
	defer cancel()

	md, err := harness.Metadata(ctx, addr, s.read)
	if err != nil {
		return
	}
	for _, p := range md.Topics[0].Partitions {
		if p.Leader == id {
			batch := harness.FixedBatch("x").Encode()
			_, _, _, _ = harness.RawProduceBytes(ctx, addr, s.read, p.Partition, batch, time.Second) // the next follows soon
		}
	}
}

// activity is what one client has printed.
type activity struct {
	began           time.Time
	at              map[int32][]time.Time // by each of its partitions
	numbers         map[int32][]int
	failed, aborted int
}

// activities returns that of each client.
func (c *crowd) activities() map[string]*activity {
	all := make(map[string]*activity)
	for _, name := range c.clients {
		all[name] = &activity{at: make(map[int32][]time.Time), numbers: make(map[int32][]int)}
		for _, p := range usedBy(name, c.partitions) {
			all[name].at[p] = nil
		}
	}

	for _, line := range c.lines.Snapshot() {
		if words := strings.Fields(line); len(words) == 4 && all[words[0]] != nil {
			all[words[0]].add(words[1], words[2], words[3])
		}
	}
	return all
}

func (a *activity) add(what, milliseconds, number string) {
	ms, _ := strconv.ParseInt(milliseconds, 10, 64) // our own clients print both
	n, _ := strconv.Atoi(number)
	switch p, err := strconv.Atoi(what); {
	case err == nil:
		a.at[int32(p)] = append(a.at[int32(p)], time.UnixMilli(ms))
		a.numbers[int32(p)] = append(a.numbers[int32(p)], n)
	case what == "began":
		a.began = time.UnixMilli(ms)
	case what == "aborted":
		a.aborted++
	default:
		a.failed++
	}
}

// pause is the longest time between from and to in which the client did nothing on one of its partitions. back says that it was
// not still waiting for that at the end.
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
		longest, back = max(longest, to.Sub(last)), back && last.After(from) && to.Sub(last) < 3*time.Second
	}
	return longest, back
}

// awaitBusy returns nil when every client uses its partitions.
func (s *steady) awaitBusy(limit time.Duration) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), limit)
	defer cancel()
	return harness.WaitUntil(ctx, time.Second, func(context.Context) error { return s.busy() })
}

// busy returns an error unless every client has lately used its partitions.
func (s *steady) busy() error {
	for _, c := range s.crowds {
		for name, a := range c.activities() {
			if _, back := a.pause(time.Time{}, time.Now()); !back {
				return fmt.Errorf("%s %s (%s) does not use all its partitions", c.library, name, c.label)
			}
		}
	}
	return nil
}

//go:build e2e

package compat

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// The clusters whose machine 1 goes silent, in the order in which they run.
const (
	plainCluster    = "default"
	floatingCluster = "floating"
	natCluster      = "nat"    // floating, with the clients behind NAT
	secureCluster   = "secure" // floating, with IPv6, SASL_SSL, a witness and a router
	nativeCluster   = "kafka"
)

var silentClusters = []string{plainCluster, floatingCluster, natCluster, secureCluster, nativeCluster}

const (
	// newClientsAfter is when clients start while the machine is silent.
	newClientsAfter = 8 * time.Second
	// longestSilence is above librdkafka's socket.timeout.ms.
	longestSilence = 65 * time.Second
	// afterReturn is how long clients are watched once the machine leads again.
	afterReturn = 6 * time.Second
)

// silentRun is one cluster with its clients.
type silentRun struct {
	*steady
	name     string
	cluster  *harness.Contestant
	site     *harness.Site // nil for native Kafka
	settings steadySettings
	kinds    map[string]string // by client
	table    *pauseTable
}

func (r *silentRun) floats() bool { return r.site != nil && r.site.Floating != nil }

// runSilent reports whether any cluster was chosen.
func (b *cutBench) runSilent(t *testing.T, only *regexp.Regexp) bool {
	chosen := slices.DeleteFunc(slices.Clone(silentClusters), func(name string) bool { return !only.MatchString("silent/" + name) })
	if len(chosen) == 0 {
		return false
	}

	b.nameMachines(t)
	table := new(pauseTable)
	for _, name := range chosen {
		t.Run("silent/"+name, func(t *testing.T) {
			r := b.startSilent(t, name, table)
			r.startClients()

			rounds := harness.EnvInt(t, "E2E_ROUNDS", 3)
			if name == nativeCluster {
				rounds = 1
			}
			for round := range rounds {
				r.silence(round == 2, round)
			}
			r.checkRecords()
		})
	}

	t.Log("\n" + table.String())
	table.judge(t)
	return true
}

// ledBy returns a partition of a topic that a node leads.
func (r *silentRun) ledBy(topic string, node int32) int32 {
	md, err := harness.Metadata(r.t.Context(), r.cluster.Seeds[1], topic)
	if err != nil {
		r.t.Fatal(err)
	}
	for _, p := range md.Topics[0].Partitions {
		if p.Leader == node {
			return p.Partition
		}
	}
	r.t.Fatalf("node %d leads no partition of %s", node, topic)
	return -1
}

func (r *silentRun) libraries() []string {
	if r.name == secureCluster {
		return judgedLibraries
	}
	return allLibraries
}

func (r *silentRun) startClients() {
	judged := slices.Concat(ofEachRole(1, "producer", "transactions"), ofEachRole(3, "consumer"))
	for role, topic := range map[string]string{"producer": r.written, "consumer": r.read} {
		for node, kind := range map[int32]string{1: ofThatNode, 2: ofAnotherNode} {
			name := fmt.Sprintf("%s/only@%d", role, r.ledBy(topic, node))
			judged, r.kinds[name] = append(judged, name), role+kind
		}
	}

	more := map[string][]string{
		libJava:    ofEachRole(1, "commits", "share"),
		libRdkafka: slices.Concat(ofEachRole(librdkafkaCommitters, "commits"), ofEachRole(2, "idempotent")),
		libFranz:   ofEachRole(1, "commits"),
	}
	for _, library := range r.libraries() {
		clients := ofEachRole(1, "producer", "consumer")
		if slices.Contains(judgedLibraries, library) {
			clients = slices.Concat(judged, more[library])
		}
		r.start(library, "default", clients, r.settings)
	}

	if err := r.awaitBusy(2 * time.Minute); err != nil {
		r.t.Fatalf("at the start: %v", err)
	}
	r.settle()
}

// settle waits until node 1 leads again, and the clients have had time to follow.
func (r *silentRun) settle() {
	settle(r.t, r.cluster)
	harness.Pause(r.t.Context(), afterReturn)
	if err := r.awaitBusy(3 * afterReturn); err != nil {
		r.t.Logf("with all machines up: %v", err) // it began to wait in the silence, and the table marks it
	}
}

// silence takes machine 1 away, by its power or by its cable, and brings it back.
func (r *silentRun) silence(power bool, round int) {
	from := time.Now()
	if power {
		r.site.PowerOff(1)
	} else {
		r.machines.Unplug(r.t, 1)
	}

	harness.Pause(r.t.Context(), newClientsAfter)
	if r.floats() || r.name == plainCluster && round == 0 {
		r.t.Run(fmt.Sprint("new clients ", round+1), func(t *testing.T) { r.startNewClients(t, round) })
	}
	_ = r.awaitBusy(time.Until(from.Add(longestSilence))) // the table marks those that are not
	r.table.add(r.name, r.steady, r.kinds, from)

	from = time.Now()
	if power {
		r.site.PowerOn(1)
	} else {
		r.machines.Plug(r.t, 1)
	}
	r.settle()
	if r.floats() {
		r.table.add(r.name+returns, r.steady, r.kinds, from)
	}
}

// startNewClients starts producers that know only the silent machine or, without floating addresses, the name of all.
func (r *silentRun) startNewClients(t *testing.T, round int) {
	s := &steady{t: t, cutBench: r.cutBench, written: r.written, read: r.read, partitions: r.partitions, seeds: r.seeds[:1]}
	kind := knowsThatNode
	if !r.floats() {
		s.seeds, kind = []string{fmt.Sprintf("%s:%d", nameOfAll, harness.AppsPort)}, knowsOneName
	}

	for _, library := range r.libraries() {
		s.start(library, fmt.Sprint("new ", round), []string{"producer/0"}, r.settings)
	}
	from := time.Now()
	_ = s.awaitBusy(45 * time.Second) // the table marks those that are not
	r.table.add(r.name, s, map[string]string{"producer/0": kind}, from)
}

// checkRecords compares what producers were told with what the topic has.
func (r *silentRun) checkRecords() {
	told := make([]map[string]*activity, len(r.crowds))
	for i, c := range r.crowds {
		told[i] = c.activities()
	}
	stored := r.storedNumbers()

	for i, c := range r.crowds {
		for name, a := range told[i] {
			if a.failed > 0 || a.aborted > 0 {
				r.t.Logf("%s %s: %d records failed, and %d commits", c.library, name, a.failed, a.aborted)
			}
			if r.site == nil {
				continue
			}

			judged := slices.Contains(judgedLibraries, c.library)
			if judged && a.failed > 0 {
				r.t.Errorf("%s %s has failed, or lost records", c.library, name)
			}
			idempotent := judged && (c.library != libRdkafka || roleOf(name) != "producer")
			if slices.Contains([]string{"producer", "idempotent", "transactions"}, roleOf(name)) {
				r.compare(c.tag()+" "+name, a.numbers, stored, idempotent)
			}
		}
	}
}

type producerPartition struct {
	producer  string
	partition int32
}

func (r *silentRun) compare(producer string, acknowledged map[int32][]int, stored map[producerPartition][]int, idempotent bool) {
	for p, numbers := range acknowledged {
		has := stored[producerPartition{producer, p}]
		if i := slices.IndexFunc(numbers, func(n int) bool { return !slices.Contains(has, n) }); i >= 0 {
			r.t.Errorf("%s: record %d of partition %d was acknowledged, and is lost", producer, numbers[i], p)
		}

		once := slices.Compact(slices.Sorted(slices.Values(has)))
		switch {
		case slices.Equal(once, has):
		case idempotent:
			r.t.Errorf("%s: partition %d has records twice, or out of order: %v", producer, p, has)
		default:
			r.t.Logf("%s, without idempotence: partition %d has %d records twice, or some out of order", producer, p, len(has)-len(once))
		}
	}
}

// storedNumbers reads the committed records until each partition has one that was written after the call.
func (r *silentRun) storedNumbers() map[producerPartition][]int {
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.cluster.Seeds...), kgo.ConsumeTopics(r.written), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		r.t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(r.t.Context(), 2*time.Minute)
	defer cancel()

	stored, began, through := make(map[producerPartition][]int), time.Now(), make(map[int32]bool)
	for len(through) < r.partitions {
		if ctx.Err() != nil {
			r.t.Fatalf("only partitions %v of %s were read to their end", through, r.written)
		}
		cl.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			words, number := strings.Fields(string(record.Value)), 0
			if _, err := fmt.Sscan(words[2], &number); err != nil {
				r.t.Fatalf("a record has the value %q", record.Value)
			}

			key := producerPartition{words[0] + " " + words[1], record.Partition}
			stored[key] = append(stored[key], number)
			if record.Timestamp.After(began) {
				through[record.Partition] = true
			}
		})
	}
	return stored
}

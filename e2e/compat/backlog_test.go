//go:build e2e

package compat

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

// TestBenchBacklog is make bench-backlog. A share consumer that asks one node after the other works off a backlog in
// one of three partitions, in polls of ten: on three nodes, and on one of their brokers alone. Rates are printed.
func TestBenchBacklog(t *testing.T) {
	const records = 20_000
	ctx, c := t.Context(), harness.NewCluster(t)
	python, err := harness.VirtualEnv(ctx, "python", "compat/python/requirements.txt")
	check(t, err)
	sides := map[string]string{"nodes": c.Node(1).KafkaAddr(), "broker": c.Node(1).Broker.Addr()}
	c.CreateTopic(c.Node(1), "nodes", 3)
	check(t, harness.CreateLocalTopic(ctx, sides["broker"], "broker", 3))
	for topic, addr := range sides {
		cl, err := kgo.NewClient(append(harness.ClientOpts([]string{addr}), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
		check(t, err)
		for range records / 10 { // Kafka gives librdkafka whole batches
			var batch []*kgo.Record
			for range 10 {
				batch = append(batch, &kgo.Record{Topic: topic, Value: make([]byte, 100)})
			}
			check(t, cl.ProduceSync(ctx, batch...).FirstErr())
		}
		cl.Close()
	}
	clients := map[string]func(args ...string) (*runningApp, error){
		"Java": func(args ...string) (*runningApp, error) {
			return startWith(harness.AppJars, c.Dir, "Java", "compat/java/Backlog.java", args...)
		},
		"librdkafka": func(args ...string) (a *runningApp, err error) {
			a = &runningApp{name: "librdkafka", said: harness.NewLines()}
			a.proc, err = harness.StartProcess(a.name, harness.CommandTo(a.said, python, append([]string{"-B", "compat/python/backlog.py"}, args...)...))
			return a, err
		},
	}
	for name, start := range clients {
		rates := map[string][]float64{}
		for round := range harness.EnvInt(t, "BENCH_ROUNDS", 3) {
			for topic, addr := range sides {
				group := fmt.Sprint(name, round)
				check(t, shares.Configure(ctx, addr, group, "share.auto.offset.reset", "earliest"))
				a, err := start(addr, topic, group, strconv.Itoa(records))
				check(t, err)
				ended := a.proc.Wait(ctx)
				_, figure, _ := strings.Cut(a.said.Text(), "records/s ")
				var rate float64
				if _, err := fmt.Sscan(figure, &rate); errors.Join(ended, err) != nil {
					t.Fatalf("%s on the %s: %v: %s", name, topic, errors.Join(ended, err), a.said.Text())
				}
				rates[topic] = append(rates[topic], rate)
			}
		}
		median := func(topic string) float64 { return slices.Sorted(slices.Values(rates[topic]))[len(rates[topic])/2] }
		t.Logf("%s: %.0f records/s on three nodes, %.0f on one broker; the medians' ratio is %.2f", name, rates["nodes"], rates["broker"], median("nodes")/median("broker"))
	}
}

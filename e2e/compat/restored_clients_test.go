//go:build e2e

package compat

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// TestClientsThroughARestore deletes the topic of running applications, and restores an earlier point.
// The manual says to restart clients. These run on, and must be told nothing wrong. By default they also skip no record.
func TestClientsThroughARestore(t *testing.T) {
	python, err := harness.VirtualEnv(t.Context(), "python", "compat/python/requirements.txt")
	check(t, err)
	for name, flags := range map[string][]string{"default": nil, "skip-0": {"--skip-offsets", "0"}} {
		t.Run(name, func(t *testing.T) {
			c := harness.NewClusterWith(t, harness.ClusterOpts{Settings: stores.Directory(t).With("backup.interval=1s", "topics.auto_create_topics_enable=false")})
			c.CreateTopic(c.Node(1), "orders", orderPartitions)
			c.CreateTopic(c.Node(1), "payments", orderPartitions)
			m := &moveRun{t: t, dir: harness.RunDir(t), seeds: c.Bootstrap()[:1]}
			m.startOrdinary(python, "Java", "librdkafka", "sarama", "franz-go")
			m.busy("before the mistake", time.Now())
			point := time.Now()
			c.Node(1).Must(t, "backup", "now")
			at := stores.FormatTime(time.Now())
			harness.Pause(t.Context(), 5*time.Second) // the records of this time are lost
			check(t, harness.DeleteTopic(t.Context(), c.Node(1).KafkaAddr(), "orders"))
			harness.Pause(t.Context(), 2*time.Second)
			deleted := time.Now()
			c.Node(1).Must(t, append([]string{"restore", "--topic", "orders", "--at", at, "--yes"}, flags...)...)
			// As before Kafka, franz-go keeps a topic's first id. Its application is told, and starts again.
			franz := m.apps[len(m.apps)-1]
			harness.WaitFor(t, "franz-go's error", time.Minute, func(context.Context) error {
				if said := franz.errorsOf("producer"); !strings.Contains(said, "UNKNOWN_TOPIC_ID") {
					return errors.New(said)
				}
				return nil
			})
			check(t, franz.proc.Kill9())
			m.apps, m.dir = m.apps[:len(m.apps)-1], harness.RunDir(t)
			m.startOrdinary(python, "franz-go")
			m.busy("after the restore", time.Now())
			m.apps = append(m.apps, franz)
			m.judgeRestored(c, point, deleted, flags == nil)
			c.WaitHealthy()
			c.Verify()
		})
	}
}

func (m *moveRun) busy(when string, since time.Time) {
	m.t.Helper()
	back := map[string]bool{}
	harness.WaitFor(m.t, "the applications "+when, 2*time.Minute, func(context.Context) (err error) {
		for _, o := range m.apps {
			if idle := o.busySince(since); idle != nil {
				err = idle
			} else if !back[o.name] {
				back[o.name] = true
				m.t.Logf("%s works %s %s", o.name, harness.Ms(time.Since(since)), when)
			}
		}
		return err
	})
}

// judgeRestored wants what was acknowledged or read before the point, or after the deletion, at its offset.
func (m *moveRun) judgeRestored(c *harness.Cluster, point, deleted time.Time, noSkips bool) {
	t, events := m.t, map[*ordinary][2][]harness.OrdinaryEvent{}
	for _, o := range m.apps {
		events[o] = [2][]harness.OrdinaryEvent{o.with("producer", "ok"), o.with("consumer", "ok")}
	}
	ends := map[int32]int64{}
	for p := range int32(orderPartitions) {
		addr, err := c.LeaderAddr(t.Context(), "orders", p, orderPartitions)
		check(t, err)
		ends[p], err = harness.EndOffset(t.Context(), addr, "orders", p)
		check(t, err)
	}
	log, err := harness.ReadTo(t.Context(), c.Bootstrap(), "orders", ends)
	check(t, err)
	find := func(e harness.OrdinaryEvent) (int, bool) {
		return slices.BinarySearchFunc(log[e.Partition], e.Offset, func(s harness.Stored, offset int64) int { return int(s.Offset - offset) })
	}
	for o, both := range events {
		for _, e := range slices.Concat(both[:]...) {
			if i, there := find(e); (e.At.Before(point) || e.At.After(deleted)) && (!there || log[e.Partition][i].Value != e.Text) {
				t.Fatalf("%s was told at %s of %s at %d/%d, which is not there", o.name, stores.FormatTime(e.At), e.Text, e.Partition, e.Offset)
			}
		}
		next := map[int32]int{}
		for _, e := range both[1] {
			i, there := find(e)
			if want, began := next[e.Partition]; noSkips && there && began && i > want {
				t.Fatalf("%s skipped %d records before %d/%d", o.name, i-want, e.Partition, e.Offset)
			}
			if there {
				next[e.Partition] = max(next[e.Partition], i+1)
			}
		}
	}
}

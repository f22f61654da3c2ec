package server

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

// creatingFixture has the topic orders, whose partition 1 the broker creates until finish is called with its leader.
func creatingFixture(t *testing.T, on network, configure func(*Config)) (f *fixture, finish func(leader int32)) {
	f = newFixtureOn(t, on, configure)
	f.createTopic("orders", 2, nil)

	set := func(leader, next int32) {
		f.cluster.behave(func() { f.cluster.reads.lag.aboutToLead = func(proxy.TopicPartition) bool { return next != 0 } })
		f.cluster.update(func(v *proxy.View) {
			topic := *v.Topics.Named("orders")
			topic.Partitions = slices.Clone(topic.Partitions)
			topic.Partitions[1].Leader = leader
			topic.Partitions[1].NextLeader = next
			v.Topics.Put(&topic)
		})
	}
	set(-1, 1)
	return f, func(leader int32) { set(leader, 0) }
}

func TestNewPartitionHasALeader(t *testing.T) {
	simulate(t, func(t *testing.T, on network) {
		f, _ := creatingFixture(t, on, noAuthorizer)

		p := do[*kmsg.MetadataResponse](f.dial(), 9, metadataOf(false, "orders")).Topics[0].Partitions[1]
		if p.ErrorCode != 0 || p.Leader != 1 {
			t.Errorf("Metadata has %+v", p)
		}
	})
}

func TestRequestsWaitForANewPartition(t *testing.T) {
	simulate(t, func(t *testing.T, on network) {
		for req, ofLeader := range aboutSecondPartition() {
			if !ofLeader {
				continue
			}

			f, finish := creatingFixture(t, on, noAuthorizer)
			time.AfterFunc(3*time.Second, func() { finish(1) })

			if code := codeOfAnswer(f.dial(), req); code != 0 {
				t.Errorf("%T: %v", req, kerr.ErrorForCode(code))
			}
		}
	})
}

func TestNewPartitionDoesNotStallItsConnection(t *testing.T) {
	simulate(t, func(t *testing.T, on network) {
		f, _ := creatingFixture(t, on, noAuthorizer)
		hasty := produceTo("orders", 1, batchOf("new"))
		hasty.TimeoutMillis = 1500
		mixed := produceTo("orders", 0, batchOf("old"))
		mixed.Topics[0].Partitions = append(mixed.Topics[0].Partitions, hasty.Topics[0].Partitions...)
		fetch := fetchOf(0, fetchPart{name: "orders"}, fetchPart{name: "orders", partition: 1})

		for name, req := range map[string]kmsg.Request{"a short timeout": hasty, "a mixed Produce": mixed, "a mixed Fetch": fetch} {
			c := f.dial()
			began := time.Now()
			for range 5 {
				if code := codeOfAnswer(c, req); code != kerr.NotLeaderForPartition.Code {
					t.Errorf("%s: code %d", name, code)
				}
			}
			if took := time.Since(began); took > time.Second {
				t.Errorf("%s: five requests take %v", name, took)
			}
		}

		if n := f.producer.appended(); n != 5 {
			t.Errorf("the old partition got %d of 5 batches", n)
		}
	})
}

func TestDeniedRecordWithoutAcksDoesNotWaitLong(t *testing.T) {
	simulate(t, func(t *testing.T, on network) {
		f, _ := creatingFixture(t, on, nil)
		f.judge(nil)
		req := produceTo("orders", 1, batchOf("first"))
		req.Acks = 0

		c := f.dial()
		c.nc.SetDeadline(time.Now().Add(5 * time.Second))
		c.send(req)
		c.closed()
	})
}

func TestRecordWithoutAcksWaitsForItsPartition(t *testing.T) {
	for _, outcome := range []string{"created", "created after the producer has gone", "refused"} {
		simulate(t, func(t *testing.T, on network) {
			f, finish := creatingFixture(t, on, noAuthorizer)
			req := produceTo("orders", 1, batchOf("first"))
			req.Acks = 0

			c := f.dial()
			c.nc.SetDeadline(time.Now().Add(3 * defaultProduceWait))
			c.send(req)
			if outcome == "created after the producer has gone" {
				c.nc.Close()
			}
			watch.Pause(t.Context(), 2*defaultProduceWait)

			if outcome == "refused" {
				finish(-1)
				c.closed()
				return
			}
			finish(1)
			watch.Pause(t.Context(), time.Second)
			if calls := f.producer.taken(); len(calls) != 1 || time.Until(calls[0].deadline) <= 0 {
				t.Fatalf("%s: the batch is not proposed with time for its commit: %+v", outcome, calls)
			}

			next := do[*kmsg.ProduceResponse](f.dial(), 9, produceTo("orders", 1, batchOf("second"))).Topics[0].Partitions[0]
			if next.ErrorCode != 0 || next.BaseOffset != 1 {
				t.Errorf("%s: the next record gets %+v", outcome, next)
			}
		})
	}
}

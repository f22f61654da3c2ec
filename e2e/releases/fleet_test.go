//go:build e2e

package releases

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// fleet is all applications on one cluster, and a producer of the test that feeds their consumers. With that producer,
// a consumer has records to read even if its application's producer has stopped.
type fleet struct {
	t           *testing.T
	addrs       []string
	apps        []*application
	began       time.Time
	idleFile    string
	deleted     bool      // the second topics are
	created     time.Time // when the second topics were created again, if they were
	stopFeeding func()
	// observeUntil, if it is set, ends every wait for the parts to continue.
	observeUntil time.Time
}

// startFleet creates the topics on a plain broker, and starts the applications. Each producer sends a record at every tick.
func startFleet(t *testing.T, programs []program, addrs []string, tick time.Duration) *fleet {
	dir := harness.RunDir(t)
	f := &fleet{t: t, addrs: addrs, idleFile: filepath.Join(dir, "idle")}
	check(t, harness.CreateTopic(t.Context(), addrs[0], transactionsTopic, partitions, 1))
	for _, p := range programs {
		check(t, harness.CreateTopic(t.Context(), addrs[0], p.name(), partitions, 1))
		check(t, harness.CreateTopic(t.Context(), addrs[0], p.secondTopic(), 1, 1))
	}

	env := []string{"ORDINARY_IDLE_FILE=" + f.idleFile, "ORDINARY_TRANSACTION_MS=5000", fmt.Sprint("ORDINARY_RECORD_MS=", tick.Milliseconds())}
	f.began = time.Now()
	for _, p := range programs {
		f.apps = append(f.apps, startApplication(t, p, p.name(), dir, addrs, env))
	}
	f.feed()
	t.Cleanup(func() { f.stopFeeding() })
	return f
}

// feed writes a record to every partition every three seconds, until stopFeeding is called.
func (f *fleet) feed() {
	cl, err := kgo.NewClient(append(harness.ClientOpts(f.addrs), kgo.DisableIdempotentWrite(), kgo.MetadataMinAge(time.Second),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))...) // KafkaJS lacks Snappy
	check(f.t, err)
	var targets []kgo.Record
	for _, a := range f.apps {
		for p := range int32(partitions) {
			targets = append(targets, kgo.Record{Topic: a.name(), Partition: p})
		}
		if !f.deleted {
			targets = append(targets, kgo.Record{Topic: a.secondTopic()})
		}
	}

	ctx, cancel := context.WithCancel(f.t.Context())
	var feeding sync.WaitGroup
	feeding.Go(func() {
		defer cl.Close()
		for harness.Pause(ctx, 3*time.Second) {
			for _, record := range targets {
				record.Value = strconv.AppendInt([]byte("fed-"), time.Now().UnixMilli(), 10)
				cl.TryProduce(ctx, &record, nil)
			}
		}
	})
	f.stopFeeding = func() {
		cancel()
		feeding.Wait()
	}
}

// idle makes all producers stop sending, until resume is called.
func (f *fleet) idle() {
	f.stopFeeding()
	check(f.t, os.WriteFile(f.idleFile, nil, 0o644))
}

func (f *fleet) resume() {
	check(f.t, os.Remove(f.idleFile))
	f.feed()
}

func (f *fleet) deleteSecondTopics() {
	f.stopFeeding()
	for _, a := range f.apps {
		check(f.t, harness.DeleteTopic(f.t.Context(), f.addrs[0], a.secondTopic()))
	}
	f.deleted = true
	f.feed()
}

func (f *fleet) createSecondTopics() {
	f.stopFeeding()
	f.created = time.Now()
	for _, a := range f.apps {
		check(f.t, harness.CreateTopic(f.t.Context(), f.addrs[0], a.secondTopic(), 1, 3))
	}
	f.deleted = false
	f.feed()
}

// part is a role of one application, as in "Java-4.3.1 consumer".
type part string

func (r release) part(role string) part { return part(r.name() + " " + role) }

func everyPart(part) bool { return true }

// stopped waits until every awaited part continues, or none has begun to for the limit. It returns the parts that do not
// continue, with their last words, and the awaited part that continued last.
func (f *fleet) stopped(since time.Time, limit time.Duration, awaited func(part) bool) (stopped map[part]string, slowest part) {
	deadline := time.Now().Add(limit)
	var before map[part]string
	for {
		stopped = f.stoppedSince(since)
		for p := range before {
			if _, still := stopped[p]; !still && awaited(p) {
				slowest = p
				deadline = time.Now().Add(limit)
			}
		}
		waiting := false
		for p := range stopped {
			waiting = waiting || awaited(p)
		}
		over := time.Now().After(deadline) || !f.observeUntil.IsZero() && time.Now().After(f.observeUntil)
		if !waiting || over || !harness.Pause(f.t.Context(), 500*time.Millisecond) {
			return stopped, slowest
		}
		before = stopped
	}
}

func (f *fleet) stoppedSince(since time.Time) map[part]string {
	stopped := map[part]string{}
	for _, a := range f.apps {
		for _, role := range a.roles() {
			hasTopic := !f.deleted || role != secondProducer && role != secondConsumer
			if hasTopic && !a.continues(role, since) {
				stopped[a.part(role)] = a.lastWords(role)
			}
		}
	}
	return stopped
}

// wantAllToContinue ends the test unless every part continues from now on.
func (f *fleet) wantAllToContinue(when string) {
	f.t.Helper()
	if stopped, _ := f.stopped(time.Now(), lockstepLimit, everyPart); len(stopped) > 0 {
		f.t.Fatalf("%s, these clients do not continue: %v", when, stopped)
	}
}

// awaitCommits returns when each group that reads has an offset in every partition. Most libraries begin at the end of a
// partition without one, so a consumer that rejoins would skip records on any cluster.
func (f *fleet) awaitCommits() {
	for _, a := range f.apps {
		if !a.continues(consumer, time.Time{}) {
			continue
		}
		harness.WaitFor(f.t, "the first commits of "+a.name(), time.Minute, func(ctx context.Context) error {
			offsets, err := harness.CommittedOffsets(ctx, f.addrs[0], a.name(), a.name(), partitions)
			for p := range int32(partitions) {
				if err == nil && offsets[p] <= 0 {
					err = fmt.Errorf("it has committed %v", offsets)
				}
			}
			return err
		})
	}
}

//go:build e2e

package backup

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

const (
	tellers  = 3
	orders   = 4000 // of each teller
	accounts = 3    // partitions of the ledger: one in each Raft group
)

func teller(i int) string { return "teller-" + strconv.Itoa(i) }

// TestBank is exactly-once transfers across all Raft groups, with aborts and kills. Each of many points is
// restored into another cluster. There the sum holds, the committed offsets fit the ledger, and the
// application finishes with every order once.
//
// Environment: E2E_POINTS (50); E2E_STORE (directory).
func TestBank(t *testing.T) {
	store, want := stores.Chosen(t), harness.EnvInt(t, "E2E_POINTS", 50)
	s := newSite(t, harness.ClusterOpts{Settings: store.With("backup.interval=200ms")})
	s.create("ledger", accounts)
	for i := range tellers {
		s.create(teller(i), 1)
		var all []*kgo.Record
		for n := range orders {
			all = append(all, &kgo.Record{Topic: teller(i), Value: fmt.Appendf(nil, "%d/%d", i, n)})
		}
		s.must(s.cl.ProduceSync(t.Context(), all...).FirstErr())
	}
	s.Node(1).Must(t, "backup", "now")
	began := time.Now()
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for i := range tellers {
		wg.Go(func() {
			for ctx.Err() == nil && s.transfer(ctx, i, 1) != nil { // as an application that is started again
			}
		})
	}
	for _, id := range []int{1, 2, 3} { // the first is the uploader
		harness.Pause(ctx, 4*time.Second)
		s.KillNode(id)
		harness.Pause(ctx, 4*time.Second)
		s.RestartNode(id)
		s.WaitHealthy()
	}
	stop()
	wg.Wait()
	s.lose()
	points := slices.DeleteFunc(store.Complete(), began.After)
	if len(points) < want {
		t.Fatalf("%d points", len(points))
	}

	drill, moved := newSite(t, harness.ClusterOpts{Begin: 1, Settings: store.With("backup.interval=0s")}), map[int]bool{}
	for i := range want {
		at := stores.FormatTime(points[i*len(points)/want])
		drill.Node(1).Must(t, "restore", "--all", "--at", at, "--yes")
		moved[drill.audit(at, false)] = true
		for i := range tellers {
			wg.Go(func() {
				if err := drill.transfer(t.Context(), i, orders); err != nil {
					t.Errorf("%s: %v", at, err)
				}
			})
		}
		wg.Wait()
		drill.audit(at, true)
		drill.delete("ledger", teller(0), teller(1), teller(2))
	}
	t.Logf("%d of %d points were restored, with %d different numbers of transfers", want, len(points), len(moved))
	if len(moved) < want/2 {
		t.Error("the bank stood still: nothing was shown")
	}
}

// transfer books a teller's orders, so many at once, and returns nil when all are booked. With few it aborts some.
func (s *site) transfer(ctx context.Context, i, atOnce int) error {
	name := teller(i)
	session, err := kgo.NewGroupTransactSession(append(harness.ClientOpts(s.Bootstrap()), kgo.TransactionalID(name), kgo.ConsumerGroup(name), kgo.ConsumeTopics(name),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.FetchMaxWait(100*time.Millisecond), kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(500*time.Millisecond))...)
	if err != nil {
		return err
	}
	defer session.Close()
	for done := false; !done; {
		polled := session.PollRecords(ctx, atOnce).Records()
		if err := errors.Join(ctx.Err(), session.Begin()); err != nil {
			return err
		}
		var entries []*kgo.Record
		for _, order := range polled {
			from, amount := rand.Int32N(accounts), 1+rand.IntN(100)
			entries = append(entries, &kgo.Record{Topic: "ledger", Partition: from, Key: order.Value, Value: []byte(strconv.Itoa(-amount))},
				&kgo.Record{Topic: "ledger", Partition: (from + 1) % accounts, Key: order.Value, Value: []byte(strconv.Itoa(amount))})
		}
		commit := session.ProduceSync(ctx, entries...).FirstErr() == nil && (atOnce > 1 || rand.IntN(8) > 0)
		committed, err := session.End(ctx, kgo.TransactionEndTry(commit))
		if err != nil {
			return err
		}
		done = committed && len(polled) > 0 && polled[len(polled)-1].Offset == orders-1
	}
	return nil
}

// audit returns the number of transfers.
func (s *site) audit(point string, finished bool) int {
	s.t.Helper()
	entries, sum := map[string]int{}, 0
	for _, records := range s.read("ledger", accounts) {
		for _, r := range records {
			amount, _ := strconv.Atoi(string(r.Value)) // else the sum tells
			entries[string(r.Key)]++
			sum += amount
		}
	}
	booked := 0
	for i := range tellers {
		offset := s.committed(teller(i), teller(i))[0]
		for n := range offset {
			if got := entries[fmt.Sprintf("%d/%d", i, n)]; got != 2 {
				s.t.Fatalf("%s: order %d/%d has %d entries, and the committed offset is %d", point, i, n, got, offset)
			}
		}
		booked += int(offset)
	}
	if sum != 0 || len(entries) != booked || finished && booked != tellers*orders {
		s.t.Fatalf("%s: the sum is %d; %d orders have entries, and %d are committed", point, sum, len(entries), booked)
	}
	return booked
}

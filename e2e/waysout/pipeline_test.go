//go:build e2e

package waysout

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/e2e/harness"
)

const (
	// Each worker has a partition of orders, a group and a transactional id. It writes an order's invoice to all output partitions.
	workers, outputs = 4, 6
	ordersOfAWorker  = 10_000
	ordersAfterwards = 5
)

func workerID(w int) string { return fmt.Sprint("worker-", w) }

func (r *run) writeOrders() {
	for p := range int32(workers) {
		r.write(orders, p, slices.Repeat([]string{"order"}, ordersOfAWorker)...)
	}
}

func (r *run) startWorkers(limit int) {
	var started []*application
	for w := range workers {
		started = append(started, r.launch.java(fmt.Sprintf("%s.%d", workerID(w), len(r.workers)+1), "worker", w, outputs, limit))
	}
	r.workers = append(r.workers, started)
}

// awaitCommits waits for more commits of each worker.
func (r *run) awaitCommits(more int) {
	r.t.Helper()
	var before []int
	for _, a := range r.workers[0] {
		before = append(before, len(a.events("committed")))
	}
	for w, a := range r.workers[0] {
		check(r.t, a.awaitEvents(r.patiently(), "committed", before[w]+more))
	}
}

func (r *run) finishWorkers() {
	ctx := r.patiently()
	for _, a := range r.workers[1] {
		r.expect(a.awaitEvents(ctx, "committed", ordersAfterwards))
	}
	r.stop(r.workers[1]...)
}

// committedBefore returns the number of commits that a worker was told of before a time.
func committedBefore(a *application, limit time.Time) int64 {
	return int64(len(slices.DeleteFunc(a.events("committed"), func(e event) bool { return !e.at.Before(limit) })))
}

// checkInvoices requires of each worker one whole transaction for each order below its group's offset, and nothing else.
func (r *run) checkInvoices() {
	found := make(map[string][]int32) // the partitions of each invoice
	for _, rec := range slices.Concat(r.readCommitted(invoices, outputs)...) {
		found[rec.value] = append(found[rec.value], rec.partition)
	}

	for w := range workers {
		before, after := r.workers[0][w], r.workers[1][w]
		resumptions := after.events("resumed")
		if len(resumptions) == 0 {
			return // finishWorkers has failed the test
		}
		resumed := resumptions[0].number(0)
		r.checkResumption(before, resumed)

		var wrong []string
		compare := func(a *application, order int64, committed bool) {
			invoice := fmt.Sprint(a.name, " ", order)
			got := found[invoice]
			delete(found, invoice)
			if !isAtomic(got, committed) && (a == after || !r.mayBeBroken(w, order, got, committed)) {
				wrong = append(wrong, fmt.Sprintf("order %d of %s is in the partitions %v", order, a.name, got))
			}
		}
		for order := range int64(len(before.events("committed"))) + 1 {
			compare(before, order, order < resumed)
		}
		for i := range int64(ordersAfterwards) {
			compare(after, resumed+i, true)
		}
		wantNone(r, fmt.Sprintf("transactions do not match the offset %d at which %s has resumed", resumed, after.name), wrong)
		r.wantOffset(w, resumed+ordersAfterwards)
	}
	wantNone(r, "invoices belong to no transaction of a worker", slices.Sorted(maps.Keys(found)))
}

// isAtomic reports whether an invoice is in each partition once if it was committed, and otherwise in none.
func isAtomic(partitions []int32, committed bool) bool {
	if !committed {
		return len(partitions) == 0
	}
	return len(partitions) == outputs && !hasDuplicates(partitions)
}

func hasDuplicates(sorted []int32) bool {
	return len(slices.Compact(slices.Clone(sorted))) < len(sorted)
}

// mayBeBroken reports whether the manual allows what has become of a transaction from before the disaster.
func (r *run) mayBeBroken(w int, order int64, partitions []int32, hasOffset bool) bool {
	a := r.workers[0][w]
	wasUnderWay := order >= committedBefore(a, r.times.safeAt) && order <= committedBefore(a, r.times.behindAt)
	if !wasUnderWay || hasDuplicates(partitions) {
		return false
	}

	allowed := r.transactions == brokenTransactions || r.transactions == namedTransactions && hasOffset && strings.Contains(r.said, workerID(w))
	if allowed {
		r.t.Logf("as the manual allows, order %d of %s is in the partitions %v; its offset was committed: %t", order, a.name, partitions, hasOffset)
	}
	return allowed
}

// checkResumption checks the offset that a worker's group had after the way out. The last commit may have got no response.
func (r *run) checkResumption(before *application, resumed int64) {
	acknowledged := int64(len(before.events("committed")))
	least := acknowledged
	if r.transactions != noTransactions {
		least = committedBefore(before, r.times.safeAt)
	}
	r.t.Logf("%s had %d commits acknowledged, and its successor resumed at %d", before.name, acknowledged, resumed)
	if resumed < least || resumed > acknowledged+1 {
		r.t.Errorf("the successor of %s resumed at offset %d, want %d to %d", before.name, resumed, least, acknowledged+1)
	}
}

func (r *run) wantOffset(w int, want int64) {
	r.expect(harness.WaitUntil(r.patiently(), 100*time.Millisecond, func(ctx context.Context) error {
		offsets, err := harness.CommittedOffsets(ctx, r.addr, workerID(w), orders, workers)
		if err == nil && offsets[int32(w)] != want {
			return fmt.Errorf("the group %s ends at offset %d, want %d", workerID(w), offsets[int32(w)], want)
		}
		return err
	}))
}

package server

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// withACLs returns a client of a cluster that has an ACL for each of the topics t0, t1 and so on.
func (f *fixture) withACLs(topics int) *rawClient {
	f.judgeACLs(new(atomic.Int32))
	var creations []kmsg.CreateACLsRequestCreation
	for i := range topics {
		creations = append(creations, aclOf(fmt.Sprint("t", i)))
	}
	c := f.dial()
	createACLs(c, 3, creations...)
	return c
}

func (a *fakeAccess) deletionSizes() []int {
	a.accessMu.Lock()
	defer a.accessMu.Unlock()
	return slices.Clone(a.deletions)
}

func TestAllFiltersShareOneListingAndOneDeletion(t *testing.T) {
	const (
		allowed = 10_000
		topics  = 500
	)
	f := newFixture(t, nil)
	c := f.withACLs(topics + 1)
	var listings atomic.Int32
	f.broker.ControlKey(int16(kmsg.DescribeACLs), func(kmsg.Request) (kmsg.Response, error, bool) {
		f.broker.KeepControl()
		listings.Add(1)
		return nil, nil, false
	})

	filters := slices.Repeat([]kmsg.DeleteACLsRequestFilter{anyACL()}, allowed+1) // the last would delete every ACL
	for i := range allowed {
		filters[i].ResourceName = new(fmt.Sprint("t", i%topics))
	}
	results := deleteACLs(c, 3, filters...)
	for i, r := range results[:allowed] {
		if r.ErrorCode != 0 || len(r.MatchingACLs) != 1 || r.MatchingACLs[0].ResourceName != *filters[i].ResourceName {
			t.Fatalf("filter %d: %+v", i, r)
		}
	}
	if r := results[allowed]; r.ErrorCode != kerr.PolicyViolation.Code || len(r.MatchingACLs) > 0 {
		t.Errorf("the filter beyond the limit: %+v", r)
	}
	if left, _ := f.cluster.has(); !slices.Equal(left, []string{fmt.Sprint("t", topics)}) {
		t.Errorf("the catalog has %v", left)
	}
	if sizes := f.cluster.deletionSizes(); listings.Load() != 1 || !slices.Equal(sizes, []int{topics}) {
		t.Errorf("%d listings, and deletions of %v ACLs", listings.Load(), sizes)
	}
}

func TestFiltersAfterTooManyMatchesAreRefused(t *testing.T) {
	const (
		topics   = 1000
		searched = 100_000/topics + 1
	)
	f := newFixture(t, nil)
	results := deleteACLs(f.withACLs(topics), 3, slices.Repeat([]kmsg.DeleteACLsRequestFilter{anyACL()}, searched+1)...)
	if r := results[searched-1]; r.ErrorCode != 0 || len(r.MatchingACLs) != topics {
		t.Errorf("the filter that passes the limit has the code %d and %d matches", r.ErrorCode, len(r.MatchingACLs))
	}
	if r := results[searched]; r.ErrorCode != kerr.PolicyViolation.Code || len(r.MatchingACLs) > 0 {
		t.Errorf("the next filter has the code %d and %d matches", r.ErrorCode, len(r.MatchingACLs))
	}
}

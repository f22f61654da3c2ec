package broker

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
	"lockstep/kafkawire"
)

func TestSimilarACLsShareAFilterThatMatchesNoOther(t *testing.T) {
	c, addr := brokertest.New(t)
	var filters atomic.Int64
	c.ControlKey(int16(kmsg.DeleteACLs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		filters.Add(int64(len(req.(*kmsg.DeleteACLsRequest).Filters)))
		return nil, nil, false
	})
	a, ctx := newAdmin(t, addr), brokertest.Context(t)

	ofOneUser, ofOneTopic, withOneKept := manyACLs(minSharedFilter), manyACLs(minSharedFilter), manyACLs(minSharedFilter+1)
	for i := range ofOneTopic {
		ofOneTopic[i].Name, ofOneTopic[i].Principal = "shared", fmt.Sprint("User:", i)
	}
	for i := range withOneKept {
		withOneKept[i].Principal = "User:other"
	}
	all := slices.Concat(withOneKept, ofOneUser, ofOneTopic)
	if err := a.CreateACLs(ctx, all, noRefusal[kafkawire.ACL](t)); err != nil {
		t.Fatal(err)
	}

	if err := a.DeleteACLs(ctx, all[1:], noRefusal[kafkawire.ACL](t)); err != nil {
		t.Fatal(err)
	}
	if left, err := a.ACLs(ctx); err != nil || !slices.Equal(left, all[:1]) {
		t.Errorf("the broker has %v, want %v (%v)", left, all[:1], err)
	}
	if got, want := filters.Load(), int64(2+minSharedFilter); got != want {
		t.Errorf("the broker got %d filters, want %d", got, want)
	}
}

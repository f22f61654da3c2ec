package broker

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
	"lockstep/kafkawire"
)

func manyACLs(n int) (acls []kafkawire.ACL) {
	for i := range n {
		acls = append(acls, kafkawire.ACL{Resource: 2, Name: fmt.Sprint("t", i), Pattern: 3, Principal: "User:u", Host: "*", Operation: 3, Permission: 3})
	}
	return acls
}

// noRefusal fails the test if the broker refuses a change.
func noRefusal[T any](t *testing.T) func(T, error) {
	return func(what T, err error) { t.Errorf("%+v is refused: %v", what, err) }
}

// The ACLs need several requests. Repeating a change does no harm.
func TestACLs(t *testing.T) {
	_, addr := brokertest.New(t)
	a, ctx := newAdmin(t, addr), brokertest.Context(t)
	acls := append(manyACLs(2*accessPerRequest+1),
		kafkawire.ACL{Resource: 4, Name: "kafka-cluster", Pattern: 3, Principal: "User:CN=x", Host: "10.0.0.1", Operation: 7, Permission: 2},
		kafkawire.ACL{Resource: 2, Name: "t", Pattern: 4, Principal: "User:u", Host: "*", Operation: 3, Permission: 3})
	for range 2 {
		if err := a.CreateACLs(ctx, acls, noRefusal[kafkawire.ACL](t)); err != nil {
			t.Fatal(err)
		}
	}
	has := func(want []kafkawire.ACL) {
		t.Helper()
		got, err := a.ACLs(ctx)
		if err != nil {
			t.Fatal(err)
		}
		set := make(map[kafkawire.ACL]bool)
		for _, acl := range got {
			set[acl] = true
		}
		if len(set) != len(want) || slices.ContainsFunc(want, func(acl kafkawire.ACL) bool { return !set[acl] }) {
			t.Fatalf("%d ACLs, want %d", len(set), len(want))
		}
	}
	has(acls)
	for range 2 {
		if err := a.DeleteACLs(ctx, acls[1:len(acls)-1], noRefusal[kafkawire.ACL](t)); err != nil {
			t.Fatal(err)
		}
	}
	has([]kafkawire.ACL{acls[0], acls[len(acls)-1]})
}

// An error for one ACL does not affect the others. A missing authorizer, or a broker that
// is not ready, fails the call.
func TestACLErrors(t *testing.T) {
	c, addr := brokertest.New(t)
	a, ctx := newAdmin(t, addr), brokertest.Context(t)
	code := kerr.InvalidRequest.Code
	c.ControlKey(int16(kmsg.CreateACLs), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := kreq.ResponseKind().(*kmsg.CreateACLsResponse)
		for i := range kreq.(*kmsg.CreateACLsRequest).Creations {
			r := kmsg.NewCreateACLsResponseResult()
			if i == 1 {
				r.ErrorCode = code
			}
			resp.Results = append(resp.Results, r)
		}
		return resp, nil, true
	})
	var refused []string
	if err := a.CreateACLs(ctx, manyACLs(3), func(acl kafkawire.ACL, _ error) { refused = append(refused, acl.Name) }); err != nil || !slices.Equal(refused, []string{"t1"}) {
		t.Errorf("refused %v, %v", refused, err)
	}
	code = kerr.SecurityDisabled.Code
	if err := a.CreateACLs(ctx, manyACLs(3), noRefusal[kafkawire.ACL](t)); !errors.Is(err, ErrNoAuthorizer) {
		t.Errorf("no authorizer: %v", err)
	}
	code = kerr.NotController.Code
	if err := a.CreateACLs(ctx, manyACLs(3), noRefusal[kafkawire.ACL](t)); err == nil {
		t.Error("a broker that is not ready was taken for one that refuses")
	}
	c.ControlKey(int16(kmsg.DescribeACLs), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		resp := kreq.ResponseKind().(*kmsg.DescribeACLsResponse)
		resp.ErrorCode = kerr.SecurityDisabled.Code
		return resp, nil, true
	})
	if _, err := a.ACLs(ctx); !errors.Is(err, ErrNoAuthorizer) {
		t.Errorf("no authorizer: %v", err)
	}
}

// Quotas for every kind of entity can be set and removed.
func TestQuotas(t *testing.T) {
	c, addr := brokertest.New(t)
	a, ctx := newAdmin(t, addr), brokertest.Context(t)
	all := map[kafkawire.Quota]float64{
		{UserIs: 2, User: "u", Key: "consumer_byte_rate"}:                           1024,
		{UserIs: 2, User: "u", Key: "request_percentage"}:                           12.5,
		{UserIs: 1, Key: "consumer_byte_rate"}:                                      1,
		{ClientIs: 1, Key: "consumer_byte_rate"}:                                    2,
		{UserIs: 2, User: "u", ClientIs: 2, Client: "c", Key: "producer_byte_rate"}: 3,
		{UserIs: 1, ClientIs: 2, Client: "c", Key: "producer_byte_rate"}:            4,
	}
	var changes []kafkawire.QuotaChange
	for q, v := range all {
		changes = append(changes, kafkawire.QuotaChange{Quota: q, Value: v})
	}
	if err := a.AlterQuotas(ctx, changes, noRefusal[kafkawire.Quota](t)); err != nil {
		t.Fatal(err)
	}
	if got, err := a.Quotas(ctx); err != nil || !maps.Equal(got, all) {
		t.Fatalf("%v, %v; want %v", got, err, all)
	}
	gone := kafkawire.Quota{UserIs: 2, User: "u", Key: "request_percentage"}
	delete(all, gone)
	if err := a.AlterQuotas(ctx, []kafkawire.QuotaChange{{Quota: gone, Delete: true}}, noRefusal[kafkawire.Quota](t)); err != nil {
		t.Fatal(err)
	}
	if got, err := a.Quotas(ctx); err != nil || !maps.Equal(got, all) {
		t.Fatalf("%v, %v; want %v", got, err, all)
	}
	c.ControlKey(int16(kmsg.AlterClientQuotas), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		resp := kreq.ResponseKind().(*kmsg.AlterClientQuotasResponse)
		e := kmsg.NewAlterClientQuotasResponseEntry()
		e.ErrorCode = kerr.InvalidRequest.Code
		part := kmsg.NewAlterClientQuotasResponseEntryEntity()
		part.Type = entityUser
		e.Entity = append(e.Entity, part)
		resp.Entries = append(resp.Entries, e)
		return resp, nil, true
	})
	var refused []kafkawire.Quota
	err := a.AlterQuotas(ctx, changes[:1], func(q kafkawire.Quota, _ error) { refused = append(refused, q) })
	if err != nil || !slices.Equal(refused, []kafkawire.Quota{{UserIs: 1}}) {
		t.Errorf("refused %+v, %v", refused, err)
	}
}

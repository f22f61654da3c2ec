package broker

import (
	"context"
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// Until Kafka has created its offsets topic, it responds that the coordinator is not available.
func TestPrepareGroupsWaitsForCoordinator(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.MaxVersions(kversion.V4_0_0()))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	asked := 0
	c.ControlKey(int16(kmsg.FindCoordinator), func(r kmsg.Request) (kmsg.Response, error, bool) {
		asked++
		if asked > 3 {
			return nil, nil, false
		}
		c.KeepControl()
		resp := r.ResponseKind().(*kmsg.FindCoordinatorResponse)
		resp.ErrorCode = kerr.CoordinatorNotAvailable.Code
		return resp, nil, true
	})
	a := NewAdmin(Config{BootstrapServer: c.ListenAddrs()[0]})
	defer func() { _ = a.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := a.PrepareGroups(ctx); err != nil {
		t.Fatal(err)
	}
	if asked < 4 {
		t.Errorf("asked %d times, want until there was an answer", asked)
	}
}

func TestAGroupIsDeletedOnceItsMembersAreRemoved(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.MaxVersions(kversion.V4_0_0()), kfake.SeedTopics(1, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	addr := c.ListenAddrs()[0]
	a := NewAdmin(Config{BootstrapServer: addr})
	defer func() { _ = a.Close() }()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	joinGroup(t, ctx, a, "g")
	joinGroup(t, ctx, a, "other")
	if err := a.DeleteGroup(ctx, "g"); !errors.Is(err, ErrGroupOccupied) {
		t.Fatalf("a group with a member: %v", err)
	}

	if err := a.RemoveMembers(ctx, "g"); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := a.DeleteGroup(ctx, "g"); err != nil {
			t.Fatal(err)
		}
	}
	if groups, err := a.GroupProtocols(ctx); err != nil || !maps.Equal(groups, map[string]string{"other": "consumer"}) {
		t.Fatalf("%v, %v", groups, err)
	}
}

// joinGroup makes a member that waits for its assignment.
func joinGroup(t *testing.T, ctx context.Context, a *Admin, group string) *kmsg.JoinGroupResponse {
	t.Helper()
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.ProtocolType = 3, group, "consumer"
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 30_000, 30_000
	p := kmsg.NewJoinGroupRequestProtocol()
	p.Name = "range"
	req.Protocols = append(req.Protocols, p)
	joined := roundTrip(t, ctx, a, req).(*kmsg.JoinGroupResponse)
	if err := kerr.ErrorForCode(joined.ErrorCode); err != nil {
		t.Fatal(err)
	}
	return joined
}

// roundTrip sends a request whose version is set.
func roundTrip(t *testing.T, ctx context.Context, a *Admin, req kmsg.Request) kmsg.Response {
	t.Helper()
	c, err := dial(ctx, &a.cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	resp, err := c.call(ctx, req)
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

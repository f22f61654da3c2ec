//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestPausedCoordinator stops the coordinating proxy (SIGSTOP) with a member's commit on its
// way to it, lets another node go on with the consumer group and commit further, and
// continues the first: the commit must change nothing. Nor may one of the member of
// before, whom the others have not waited for.
func TestPausedCoordinator(t *testing.T) {
	c := harness.SharedCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	const topic, group = "paused", "paused-group"
	c.CreateTopic(c.Node(1), topic, 1)
	first, old := joinAtCoordinator(t, ctx, c, group)
	if code := old.Commit(t, topic, 10); code != 0 {
		t.Fatalf("the first commit: %v", kerr.ErrorForCode(code))
	}
	if err := first.Proc.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	answer := old.Send(t, old.CommitRequest(topic, 11))
	second, member := joinAtCoordinator(t, ctx, c, group, first)
	if code := member.Commit(t, topic, 20); code != 0 {
		t.Fatalf("the new coordinator's commit: %v", kerr.ErrorForCode(code))
	}
	t.Logf("node %d coordinates, offset 20 is committed", second.ID)
	if err := first.Proc.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	code := answer().(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
	t.Logf("the paused coordinator answers %v", kerr.ErrorForCode(code))
	if code == 0 {
		t.Error("a commit that was sent before the group moved was acknowledged")
	}
	c.WaitHealthy()
	var at *harness.Node
	harness.WaitFor(t, "the offset of the new coordinator", 20*time.Second, func(ctx context.Context) error {
		id, err := findCoordinator(ctx, c, group)
		if err != nil {
			return err
		}
		at = c.Node(id)
		return offsetIs(ctx, at.KafkaAddr(), group, topic, 20)
	})
	zombie := &harness.GroupMember{RawConn: dialRaw(t, at.KafkaAddr()), Group: group, ID: old.ID, Generation: old.Generation}
	if code := zombie.Commit(t, topic, 12); code == 0 {
		t.Errorf("node %d takes a commit of the member of before", at.ID)
	}
	if err := offsetIs(ctx, at.KafkaAddr(), group, topic, 20); err != nil {
		t.Error(err)
	}
}

func offsetIs(ctx context.Context, addr, group, topic string, want int64) error {
	got, err := harness.CommittedOffsets(ctx, addr, group, topic, 1)
	if err == nil && got[0] != want {
		err = fmt.Errorf("the committed offset is %d, want %d", got[0], want)
	}
	return err
}

func dialRaw(t *testing.T, addr string) *harness.RawConn {
	t.Helper()
	conn, err := net.DialTimeout("tcp", addr, 5*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &harness.RawConn{Conn: conn, T: t}
}

// joinAtCoordinator joins a group as its only member, at whichever node
// coordinates it, but none of those excepted.
func joinAtCoordinator(t *testing.T, ctx context.Context, c *harness.Cluster, group string, except ...*harness.Node) (*harness.Node, *harness.GroupMember) {
	t.Helper()
	return memberAtCoordinator(t, ctx, c, harness.GroupMember{Group: group}, except...)
}

// memberAtCoordinator is joinAtCoordinator for a member that is like another.
func memberAtCoordinator(t *testing.T, ctx context.Context, c *harness.Cluster, like harness.GroupMember, except ...*harness.Node) (*harness.Node, *harness.GroupMember) {
	t.Helper()
	var at *harness.Node
	var m *harness.GroupMember
	harness.WaitFor(t, "a coordinator that lets a member in", time.Minute, func(wait context.Context) error {
		for _, n := range c.Nodes {
			if len(except) > 0 && n == except[0] || !n.Running() {
				continue
			}
			req := kmsg.NewPtrFindCoordinatorRequest()
			req.SetVersion(3)
			req.CoordinatorKey = like.Group
			resp, err := harness.RawCall[*kmsg.FindCoordinatorResponse](wait, n.KafkaAddr(), req)
			if err == nil {
				err = kerr.ErrorForCode(resp.ErrorCode)
			}
			if err != nil {
				return err
			}
			if len(except) > 0 && int(resp.NodeID) == except[0].ID {
				return fmt.Errorf("node %d coordinates", resp.NodeID)
			}
			at = c.Node(int(resp.NodeID))
			break
		}
		m = &harness.GroupMember{RawConn: dialRaw(t, at.KafkaAddr()), Group: like.Group, Instance: like.Instance, Topic: like.Topic}
		return m.Join(t)
	})
	return at, m
}

//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/e2e/harness"
)

// TestStaticMembers: a member with a name that comes back within its session
// has its old assignment in the same generation, and a process that still uses the id
// from before is fenced; so it is when the name comes back at the next
// coordinator, where the committed offset is the one of before. Kafka's own tool
// gives one response through each of the proxies all the while.
func TestStaticMembers(t *testing.T) {
	c := harness.SharedCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	const topic, group, name = "static", "static-group", "worker-1"
	worker := harness.GroupMember{Group: group, Instance: name, Topic: topic}
	c.CreateTopic(c.Node(1), topic, 1)
	w := harness.StartWorkload(t, c.Bootstrap(), topic, 1, 5*time.Millisecond, "p1")
	harness.WaitFor(t, "records", 30*time.Second, func(context.Context) error {
		if _, acked := w.H.Counts(); acked < 50 {
			return fmt.Errorf("%d acknowledged", acked)
		}
		return nil
	})
	if err := w.StopProducing(ctx); err != nil {
		t.Fatal(err)
	}

	first, old := memberAtCoordinator(t, ctx, c, worker)
	if code := old.Commit(t, topic, 10); code != 0 {
		t.Fatalf("the first commit: %v", kerr.ErrorForCode(code))
	}
	old.Close()
	at, again := memberAtCoordinator(t, ctx, c, worker)
	if at != first || again.Generation != old.Generation || !bytes.Equal(again.Assignment, old.Assignment) || again.ID == old.ID {
		t.Errorf("back at node %d as %q, generation %d, with %q; was at node %d as %q, generation %d, with %q",
			at.ID, again.ID, again.Generation, again.Assignment, first.ID, old.ID, old.Generation, old.Assignment)
	}
	fenced(t, c, old, topic)
	if code := again.Commit(t, topic, 20); code != 0 {
		t.Fatalf("a commit of the member that came back: %v", kerr.ErrorForCode(code))
	}
	groupToolAgrees(c, ctx, t, group, "20", "--offsets")

	c.KillNode(first.ID)
	second, moved := memberAtCoordinator(t, ctx, c, worker, first)
	t.Logf("node %d coordinated, node %d does", first.ID, second.ID)
	if err := offsetIs(ctx, second.KafkaAddr(), group, topic, 20); err != nil {
		t.Error(err)
	}
	fenced(t, c, again, topic)
	if code := moved.Commit(t, topic, 30); code != 0 {
		t.Fatalf("a commit at the next coordinator: %v", kerr.ErrorForCode(code))
	}
	c.RestartNode(first.ID)
	c.WaitHealthy()
	fenced(t, c, again, topic)
	groupToolAgrees(c, ctx, t, group, "30", "--offsets")
	groupToolAgrees(c, ctx, t, group, name, "--members", "--verbose")
}

// fenced asks the coordinator as a member of before, which must not be let through. A node that
// has come back may take over at any time.
func fenced(t *testing.T, c *harness.Cluster, before *harness.GroupMember, topic string) {
	t.Helper()
	harness.WaitFor(t, "the coordinator's answer", 30*time.Second, func(ctx context.Context) error {
		id, err := findCoordinator(ctx, c, before.Group)
		if err != nil {
			return err
		}
		m := *before
		m.RawConn = dialRaw(t, c.Node(id).KafkaAddr())
		defer m.Close()
		for what, code := range map[string]int16{"heartbeat": m.Heartbeat(t), "commit": m.Commit(t, topic, 5)} {
			switch code {
			case kerr.FencedInstanceID.Code, kerr.UnknownMemberID.Code:
			case kerr.NotCoordinator.Code, kerr.CoordinatorNotAvailable.Code:
				err = kerr.ErrorForCode(code)
			default:
				t.Errorf("node %d answers a %s of the member of before %v", id, what, kerr.ErrorForCode(code))
			}
		}
		return err
	})
}

// groupToolAgrees runs Kafka's kafka-consumer-groups through each of the
// proxies: the rows are the same, and hold the given word.
func groupToolAgrees(c *harness.Cluster, ctx context.Context, t *testing.T, group, word string, what ...string) {
	t.Helper()
	const class = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"
	var rows []string
	for _, n := range c.Nodes {
		args := append([]string{"--bootstrap-server", n.KafkaAddr(), "--describe", "--group", group}, what...)
		out, err := n.Broker.Dist.Tool(ctx, c.Dir, class, args...)
		if err != nil {
			t.Fatalf("node %d: kafka-consumer-groups %v: %v\n%s", n.ID, what, err, out)
		}
		rows = append(rows, groupRows(out, group))
	}
	if rows[0] != rows[1] || rows[0] != rows[2] || !strings.Contains(" "+rows[0], " "+word+" ") {
		t.Errorf("kafka-consumer-groups %v says this through each node, want %q in all:\n%s", what, word, strings.Join(rows, "\n"))
	}
	t.Logf("through each node: %s", rows[0])
}

// groupRows are the rows of a group, without the widths of the columns.
func groupRows(out, group string) string {
	var rows []string
	for line := range strings.Lines(out) {
		if f := strings.Fields(line); len(f) > 0 && f[0] == group {
			rows = append(rows, strings.Join(f, " "))
		}
	}
	slices.Sort(rows)
	return strings.Join(rows, "\n")
}

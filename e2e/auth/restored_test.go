//go:build e2e

package auth

import (
	"strings"
	"testing"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// TestAccessIsRestored loses a cluster with ACLs, a quota and a SCRAM user. A new one has them all, and one without an
// authorizer is refused.
func TestAccessIsRestored(t *testing.T) {
	ctx, store := t.Context(), stores.Directory(t)
	lost := newUsersCluster(t, store.Settings...)
	configUsers(lost, ctx, 1, "--alter", "--entity-name", "alice", "--add-config", "SCRAM-SHA-512=[password=first]")
	configUsers(lost, ctx, 2, "--alter", "--entity-name", "alice", "--add-config", "producer_byte_rate=1000")
	admin := clientAs(lost, t, "admin")
	if err := harness.CreateAs(ctx, admin, "orders"); err != nil {
		t.Fatal(err)
	}
	if err := createACLsAs(ctx, admin, lost.Node(3), aclOn("orders")); err != nil {
		t.Fatal(err)
	}
	lost.Node(1).Must(t, "backup", "now")
	for _, n := range lost.Nodes {
		lost.KillNode(n.ID)
	}

	refusesOpenTopics(t, store)

	c := newUsersCluster(t, store.Settings...)
	t.Log(c.Node(2).Must(t, "restore", "--all", "--yes"))
	brokersList(c, "orders")
	letsIn(c, "alice", "first", true)
	if out := configUsers(c, ctx, 3, "--describe"); !strings.Contains(out, "producer_byte_rate=1000") {
		t.Errorf("kafka-configs lists:\n%s", out)
	}
	if err := harness.SendAs(ctx, clientAs(c, t, "writer"), "orders", "allowed"); err != nil {
		t.Error(err)
	}
}

// refusesOpenTopics restores the protected topic orders into a cluster without an authorizer, which only a drill may do.
func refusesOpenTopics(t *testing.T, store *stores.Store) {
	open := harness.NewClusterWith(t, harness.ClusterOpts{Begin: 1, Embedded: true, Settings: store.With("backup.interval=0s")})
	defer open.KillNode(1)

	for _, flags := range [][]string{{"--all", "--without-users"}, {"--topic", "orders"}, {"--topic", "orders", "--as", "copy"}} {
		out, err := open.Node(1).CLI(t.Context(), append([]string{"restore", "--yes"}, flags...)...)
		if err == nil || !strings.Contains(err.Error(), "set authorizer.class.name on every broker") {
			t.Fatalf("restore %q: %v\n%s", flags, err, out)
		}
	}
	open.Node(1).Must(t, "restore", "--topic", "orders", "--accept-open-topics", "--yes")
}

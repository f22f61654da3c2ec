//go:build e2e

package auth

import (
	"strings"
	"testing"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// TestAccessIsRestored loses a cluster with ACLs, a quota and a SCRAM user. A new one has them all.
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

//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// TestAdoptionWithTransactions adopts committed, aborted, compacted and open transactions from one
// broker. read_committed gives the same records everywhere, also after more transactions, and after
// the cluster is left with one open.
func TestAdoptionWithTransactions(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	var l *ledger
	c := harness.NewClusterWith(t, ledgerCluster(func(c *harness.Cluster) {
		addr := c.Node(1).Broker.Addr()
		l = newLedger(ctx, t, addr)
		first, second := l.clerk(t, "first", addr), l.clerk(t, "second", addr)
		succeeds(t, second.write(ctx, journal)) // so the journal begins with aborted records
		succeeds(t, first.rounds(ctx, 10))
		succeeds(t, second.end(ctx, false))
		first.awaitCleaned(t, addr)
		l.isAt(t, "before the adoption", addr, "", 0)
		succeeds(t, second.write(ctx, journal, balances))
		succeeds(t, first.rounds(ctx, 3))
	}))
	adoptLedger(ctx, c)
	l.isEverywhere(c, 0)
	c.Verify()

	first, second := l.clerk(t, "first", c.Bootstrap()...), l.clerk(t, "second", c.Bootstrap()...)
	succeeds(t, first.rounds(ctx, 10))
	l.isEverywhere(c, 0)
	succeeds(t, second.write(ctx, journal, balances))
	succeeds(t, first.rounds(ctx, 3))
	leaveNames(c, "second")
	c.Verify()
	if _, err := c.Node(3).HandBack(ctx, true); err != nil {
		t.Fatal(err)
	}
	c.Trusted(ctx)
	for _, n := range c.Nodes {
		succeeds(t, n.Proc.Kill9())
	}
	for _, n := range c.Nodes {
		l.isAt(t, "after leaving", n.Broker.Addr(), "", 0)
		if !verifiesTransactions(ctx, t, n) {
			t.Errorf("broker %d does not verify transactions", n.ID)
		}
	}
	alone := c.Node(2).Broker.Addr()
	succeeds(t, l.clerk(t, "first", alone).rounds(ctx, 3))
	l.isAt(t, "on a broker by itself", alone, "", 0)
}

// leaveNames waits until leave names only one open transaction, and leaves it open.
func leaveNames(c *harness.Cluster, id string) {
	c.T.Helper()
	harness.WaitFor(c.T, "leave to name the open transaction", harness.SettleWithin, func(ctx context.Context) error {
		if reports, err := c.Node(2).HandBack(ctx, false); err != nil || !slices.Equal(reports[2].Transactions, []string{id}) {
			return errors.Join(fmt.Errorf("the reports are %+v", reports), err)
		}
		return nil
	})
}

func verifiesTransactions(ctx context.Context, t *testing.T, n *harness.Node) bool {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.SetVersion(2)
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker,
		ResourceName: fmt.Sprint(n.Broker.NodeID), ConfigNames: []string{"transaction.partition.verification.enable"}}}
	resp, err := harness.RawCall[*kmsg.DescribeConfigsResponse](ctx, n.Broker.Addr(), req)
	if err != nil || len(resp.Resources[0].Configs) != 1 {
		t.Fatalf("read the setting of broker %d: %+v, %v", n.ID, resp, err)
	}
	return *resp.Resources[0].Configs[0].Value == "true"
}

// adoptLedger adopts both topics, in which a transaction is open.
func adoptLedger(ctx context.Context, c *harness.Cluster) {
	t := c.T
	t.Helper()
	outcomes, err := adopt(ctx, t, c.Node(2), journal, balances)
	if err == nil || !strings.Contains(outcomes[journal].Error, "--abort-open") || !strings.Contains(outcomes[balances].Error, "open transaction") {
		t.Fatalf("adopt beside an open transaction: %+v, %v", outcomes, err)
	}
	if outcomes, err = adopt(ctx, t, c.Node(2), journal, balances, "--abort-open"); err != nil {
		t.Fatalf("adopt --abort-open: %+v, %v", outcomes, err)
	}
	c.WaitLed(journal, 1)
	c.WaitLed(balances, 1)
	c.WaitHealthy()
}

// TestBackupWithTransactions restores a new cluster from one broker of a running one. That broker has
// an open transaction, and knows the old appliers by the topic ids that the new cluster gives first.
func TestBackupWithTransactions(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Minute)
	defer cancel()
	c := harness.NewClusterWith(t, ledgerCluster(nil))
	l := newLedger(ctx, t, c.Node(1).KafkaAddr())
	first, second := l.clerk(t, "first", c.Bootstrap()...), l.clerk(t, "second", c.Bootstrap()...)
	succeeds(t, first.rounds(ctx, 10))
	l.plain(ctx, t, c)
	succeeds(t, second.write(ctx, journal, balances))
	succeeds(t, first.rounds(ctx, 3))
	backupNames(c, "second")
	c.Verify()
	first.cl.Close()
	second.cl.Close()

	for _, n := range c.Nodes {
		succeeds(t, n.Proc.Kill9())
	}
	for _, n := range c.Nodes {
		succeeds(t, os.RemoveAll(n.DataDir()))
		if n.ID != 1 {
			c.WipeBrokerOf(ctx, n)
		}
	}
	restored := c.Node(1).DataDir()
	succeeds(t, errors.Join(os.Mkdir(restored, 0o700), os.WriteFile(restored+"/new-cluster", nil, 0o600)))
	for _, n := range c.Nodes {
		n.StartProxy(t)
	}
	waitFitToAdopt(c)
	if outcomes, err := adopt(ctx, t, c.Node(2), journal, "--abort-open"); err != nil {
		t.Fatalf("adopt --abort-open: %+v, %v", outcomes, err)
	}
	if outcomes, err := adopt(ctx, t, c.Node(1), "--all", "--abort-open"); err != nil {
		t.Fatalf("adopt --all --abort-open: %+v, %v", outcomes, err)
	}
	c.WaitHealthy()
	l.plain(ctx, t, c)
	succeeds(t, l.clerk(t, "first", c.Bootstrap()...).rounds(ctx, 5))
	l.isEverywhere(c, 0)
	c.Verify()
	c.Trusted(ctx)
}

// backupNames prepares a backup, until only one transaction is open.
func backupNames(c *harness.Cluster, id string) {
	c.T.Helper()
	via := c.Node(2)
	harness.WaitFor(c.T, "a backup with one open transaction", harness.SettleWithin, func(ctx context.Context) error {
		out, err := via.CLI(ctx, "backup", "prepare", "-o", "json")
		if err != nil {
			return err
		}
		var reports map[int]struct {
			Open []string `json:"open_transactions"`
		}
		if err := json.Unmarshal([]byte(out), &reports); err != nil || !slices.Equal(reports[via.ID].Open, []string{id}) {
			return errors.Join(errors.New(out), err)
		}
		return nil
	})
}

// waitFitToAdopt waits until nothing is wrong but the topics of an earlier cluster. Once a node has
// found these, the cluster is not healthy before they are adopted.
func waitFitToAdopt(c *harness.Cluster) {
	c.T.Helper()
	harness.WaitFor(c.T, "a cluster that can adopt", harness.HealthyWithin, func(ctx context.Context) error {
		for _, n := range c.Nodes {
			s, err := n.Status(ctx)
			if err != nil {
				return err
			}
			others := slices.DeleteFunc(s.Problems(), func(p string) bool { return strings.Contains(p, "an earlier lockstep cluster wrote") })
			if err := s.Complete(len(c.Nodes)); err != nil || len(others) > 0 {
				return errors.Join(fmt.Errorf("node %d says %q", n.ID, others), err)
			}
		}
		return nil
	})
}

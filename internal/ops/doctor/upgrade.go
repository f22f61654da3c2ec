package doctor

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/internal/admin"
	"lockstep/internal/admin/inventory"
	"lockstep/internal/adopt"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/cutoff"
	"lockstep/internal/sys/finding"
)

const (
	upgradeCheckName = "upgrade"
	upgradePage      = "docs/operating/upgrade.md"
)

// upgradeCheck compares the cluster with this program's release. It runs the checks in pending only until the cluster has this
// program's feature level, because they concern what the previous release has done.
func upgradeCheck(ask func(context.Context) (status.Cluster, error), pending []Check) Check {
	return Check{upgradeCheckName, func(ctx context.Context) []Finding {
		st, err := ask(ctx)
		if err != nil {
			return unknown("run doctor again when the node responds", "the node does not show its status, so the cluster's feature level is not known")
		}
		if st.FeatureLevel == 0 {
			return unknown("run doctor again when a majority of the nodes is up", "the node does not know the cluster's feature level yet")
		}

		found := levelFindings(&st)
		if st.FeatureLevel >= fsm.FeatureLevel {
			return found
		}
		return slices.Concat(found, restoreFindings(&st), runChecks(ctx, pending))
	}}
}

// levelFindings judges by the feature level, which rises only to what the members support. Unlike the releases, it is also known
// for a member that is down.
func levelFindings(st *status.Cluster) []Finding {
	what := fmt.Sprintf("the cluster has feature level %d, and this program has %d (%s)", st.FeatureLevel, fsm.FeatureLevel, describeReleases(st.Nodes))
	switch {
	case st.FeatureLevel < fsm.FeatureLevel && len(st.Nodes) == 1:
		return []Finding{{Severity: Warning, What: what,
			Why:  "the node's next restart completes the upgrade; clients wait meanwhile, and you cannot downgrade afterwards",
			Next: "resolve the other findings, and then restart the node: " + upgradePage}}
	case st.FeatureLevel < fsm.MinServingLevel:
		return []Finding{{Severity: Error, What: what,
			Why:  fmt.Sprintf("a rolling upgrade needs feature level %d, and a node of this release does not work with older ones", fsm.MinServingLevel),
			Next: "restart no node with this release yet: complete the upgrade to the previous release, or take a full stop: " + upgradePage}}
	case st.FeatureLevel < fsm.FeatureLevel:
		return []Finding{{Severity: Warning, What: what,
			Why:  "a rolling upgrade is possible, and is not complete until every member runs this release",
			Next: "resolve the other findings on each machine, and then restart the nodes one at a time: " + upgradePage}}
	case st.FeatureLevel > fsm.FeatureLevel:
		return []Finding{{Severity: Warning, What: what,
			Why: "this program is older than the cluster, and could not start as its node", Next: "install the release that the nodes run"}}
	}
	return ok("%s", what)
}

func describeReleases(nodes []status.Node) string {
	var all []string
	for _, n := range nodes {
		if n.Alive {
			all = append(all, fmt.Sprintf("node %d runs %s", n.ID, n.Version))
		} else {
			all = append(all, fmt.Sprintf("node %d is down", n.ID))
		}
	}
	return strings.Join(all, ", ")
}

func restoreFindings(st *status.Cluster) []Finding {
	if !slices.ContainsFunc(st.Findings, func(f finding.Finding) bool { return f.Kind == finding.Restoring }) {
		return ok("no restore is running")
	}
	return []Finding{{Severity: Warning, What: "a restore has not finished",
		Why:  "an upgraded node may not continue it until every node is upgraded",
		Next: "let it finish before you restart a node; if you have begun the upgrade, complete it"}}
}

// upgradeChecks are for a node with a broker.
func upgradeChecks(cfg configs.Config, local *broker.Admin) []Check {
	if neverStarted(cfg.DataDir) {
		return nil
	}

	pending := []Check{
		streamsGroupsCheck(func(ctx context.Context) (inventory.GroupList, error) { return askGroups(ctx, cfg.Admin) }, local.ConvertsToStreamsGroups),
		unreadBrokerFileCheck(cfg.Broker.BootstrapServer),
		offsetOverflowCheck(func() (int, error) { return brokerProcess(cfg.Broker.BootstrapServer) }),
		truncatedGapCheck(),
	}
	if filepath.IsAbs(cfg.Backup.To) { // it may be too large to walk at every run, and serve no longer lets root write to it
		pending = append(pending, ownerCheck(cfg.DataDir, cfg.Backup.To))
	}
	checks := []Check{upgradeCheck(statusAsker(cfg.Admin), pending)}
	if pid, err := cutoff.Process(cfg.Listeners); err == nil { // the broker has left the cluster, so no node responds
		checks = append(checks, offsetOverflowCheck(func() (int, error) { return pid, nil }))
	}
	return checks
}

// witnessUpgradeChecks is upgradeChecks for a witness, whose settings do not show whether the other nodes' clients log in.
func witnessUpgradeChecks(cfg configs.Config) []Check {
	if neverStarted(cfg.DataDir) {
		return nil
	}

	var pending []Check
	if !cfg.Admin.HasLogin() {
		pending = append(pending, Check{adminLoginName, func(context.Context) []Finding {
			return unknown("if clients log in, or the brokers have an authorizer, "+adminLoginAdvice,
				"the admin port has no token, and a witness cannot tell whether it will need one")
		}})
	}
	return []Check{upgradeCheck(statusAsker(cfg.Admin), pending)}
}

// unreadBrokerFileCheck has a finding only if ExamineBrokerUnit cannot compare the running broker's protections with the node's.
func unreadBrokerFileCheck(address string) Check {
	return Check{brokerFileName, func(context.Context) []Finding {
		if _, err := openBrokerFile(address); err != nil {
			return unknown("run doctor as root on the broker's machine, or compare them yourself: docs/operating/security.md#protections-that-you-add-to-a-broker",
				"the protections in the broker's file and in its JVM's options were not compared with the node's: %v", err)
		}
		return nil
	}}
}

// streamsGroupsCheck finds the streams groups that the previous release may have stored on the broker as classic groups.
func streamsGroupsCheck(list func(context.Context) (inventory.GroupList, error), convertsSafely func(context.Context) (bool, error)) Check {
	return Check{"streams groups", func(ctx context.Context) []Finding {
		all, err := list(ctx)
		if err != nil {
			return unknown("look for streams groups with lockstep groups", "the node does not list its groups: %v", err)
		}

		var names []string
		for _, g := range all.Groups {
			if g.Type == broker.StreamsProtocol {
				names = append(names, g.Name)
			}
		}
		if names == nil {
			return ok("the cluster has no streams group")
		}

		switch isSafe, err := convertsSafely(ctx); {
		case err != nil:
			return unknown(startBrokerAdvice, "the cluster has streams groups, and the broker's release is not known: %v", err)
		case isSafe:
			return ok("the broker can take over the streams groups after lockstep leave")
		}
		return []Finding{{Severity: Warning, What: "the cluster has streams groups, and the broker is not known to be Kafka 4.2.1 or later",
			Why: "after lockstep leave, " + adopt.StreamsAdvice(names), Next: "check the broker's release before you leave; upgrading Lockstep is safe"}}
	}}
}

func statusAsker(cfg configs.Admin) func(context.Context) (status.Cluster, error) {
	return func(ctx context.Context) (status.Cluster, error) { return askStatus(ctx, cfg) }
}

func askGroups(ctx context.Context, cfg configs.Admin) (inventory.GroupList, error) {
	client, err := admin.OwnClient(cfg)
	if err != nil {
		return inventory.GroupList{}, err
	}
	defer client.Close()

	return client.Groups(ctx, cfg.Listen)
}

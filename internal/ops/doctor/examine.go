package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/status"
	"lockstep/internal/node"
	"lockstep/internal/ops/container"
	"lockstep/internal/ops/whereis"
	"lockstep/internal/replica/apply/brokerdisk"
)

// requestTimeout bounds each request to the broker.
const requestTimeout = 5 * time.Second

// Examine checks a node that has a broker. others lists the brokers of other nodes, each as ID=HOST:PORT. commandConfig is the path of
// a client's properties file, or empty.
func Examine(ctx context.Context, cfg configs.Config, others []string, commandConfig string) ([]Finding, error) {
	tlsConfig, user, err := node.BrokerSecurity(cfg.Broker)
	if err != nil {
		return nil, err
	}
	bc := broker.Config{BootstrapServer: cfg.Broker.BootstrapServer, TLS: tlsConfig, SASL: user,
		RequestTimeout: min(cfg.Broker.RequestTimeout, requestTimeout), Logger: hclog.NewNullLogger()}
	set := &brokerSet{self: cfg.Node.ID, peerCount: len(cfg.Raft.Peers) - 1, admin: cfg.Admin, firstStart: neverStarted(cfg.DataDir), local: newBrokerClients(bc)}
	if set.others, err = otherBrokers(others, cfg.Node.ID, cfg.Broker, bc); err != nil {
		return nil, err
	}
	profile := func(ctx context.Context) (*broker.Profile, error) {
		return brokerProfile(ctx, cfg, bc, set.local.Admin)
	}
	checks := append(nodeChecks(cfg, set), profileCheck(profile), segmentsCheck(cfg, set.local), loadedFilesCheck(cfg, set.local.Admin))
	checks = append(checks, Check{"broker's release", func(ctx context.Context) []Finding { return releaseFindings(ctx, set.local.CheckRelease) }})
	checks = append(checks, ignoredConfigsCheck(ignoredCheckName, set.local.Admin), brokerFileCheck(cfg))
	if migrationPending(cfg) {
		checks = append(checks, lostAPIsCheck(set.local.Offered))
	}
	for _, id := range slices.Sorted(maps.Keys(set.others)) {
		checks = append(checks, ignoredConfigsCheck(ignoredCheckName+" at "+nodeName(id), set.others[id].Admin))
	}
	checks = append(checks, applicationCheck(cfg, commandConfig, statusAsker(cfg.Admin)), ownerCheck(cfg.DataDir, cfg.DataDir))
	checks = append(checks, upgradeChecks(cfg, set.local.Admin)...)

	found := explainStoppedBroker(runChecks(ctx, checks), cfg)
	err = set.local.close()
	for _, b := range set.others {
		err = errors.Join(err, b.close())
	}
	if err != nil {
		return nil, err
	}
	return found, nil
}

func nodeChecks(cfg configs.Config, set *brokerSet) []Check {
	ports := map[string]string{"raft.listen": cfg.Raft.Listen, "admin.listen": cfg.Admin.Listen}
	for _, l := range cfg.Listeners {
		ports["listeners "+l.Name] = l.Address()
	}
	user := ""
	if configs.Authenticated(cfg.Broker.SecurityProtocol) {
		user = cfg.Broker.SASL.Username
	}
	checks := brokerChecks(set.local.Admin, cfg.Broker.BootstrapServer, user, advertisedAddresses(cfg), int64(cfg.Raft.MaxEntryBytes))
	checks = append(checks, sameSettingsCheck(set.differences))
	checks = append(checks, topicChecks(set.local.Admin, set.listTopics, int64(cfg.Raft.MaxEntryBytes))...)
	checks = append(checks, machineChecks(cfg, set.local.Admin)...)
	checks = append(checks, secondClusterCheck(cfg))
	checks = append(checks, accessChecks(cfg, set)...)
	if cfg.Admin.ReadableToken() {
		checks = append(checks, readableTokenCheck(cfg.Admin.Listen))
	}
	return append(checks, runningNodeCheck(func(ctx context.Context) (*NodeReport, error) { return askNodeReport(ctx, cfg.Admin) }, ports))
}

// machineChecks returns the checks that work both before and after the broker has moved to its new port.
func machineChecks(cfg configs.Config, local *broker.Admin) []Check {
	checks := []Check{noticeCheck(cfg.Notices(os.Environ())), ownNameCheck(whereis.This(), cfg)}
	checks = append(checks, diskChecks(cfg.DataDir, cfg.Broker.LogDirs, cfg.Raft.Log.StoreTimeout, int64(cfg.Raft.Log.LogLimitBytes))...)
	checks = append(checks, ownFlushCheck(cfg.Broker, local), diskGuardCheck(cfg, local.Disks), backupCheck(cfg))
	checks = append(checks, limitChecks(cfg)...)
	checks = append(checks, addressChecks(addressesToResolve(cfg), otherPeers(cfg))...)
	checks = append(checks, clientNameChecks(cfg, local)...)
	return append(checks, certificateChecks(cfg)...)
}

// addressesToResolve returns the advertised addresses that must resolve on this host. It omits container-only names, because doctor
// runs outside the containers.
func addressesToResolve(cfg configs.Config) []string {
	return slices.DeleteFunc(advertisedAddresses(cfg), func(addr string) bool {
		host, _, _ := net.SplitHostPort(addr) // the configuration is valid
		return strings.HasPrefix(cfg.Broker.BootstrapServer, container.BrokerHost+":") && !strings.ContainsAny(host, ".:")
	})
}

func advertisedAddresses(cfg configs.Config) (all []string) {
	for _, l := range cfg.AdvertisedListeners {
		all = append(all, l.Address())
	}
	return all
}

func otherPeers(cfg configs.Config) (peers []Peer) {
	for _, p := range cfg.Raft.Peers {
		if p.ID != cfg.Node.ID {
			peers = append(peers, Peer{ID: p.ID, Address: p.Address, TLS: cfg.Raft.TLS.Enabled()})
		}
	}
	return peers
}

func ownFlushCheck(cfg configs.Broker, local *broker.Admin) Check {
	trustAfter := cmp.Or(cfg.TrustAfter, brokerdisk.TrustAfter())
	return flushCheck(func(ctx context.Context) bool { return len(cfg.LogDirs) > 0 || brokerdisk.HasLogDirs(ctx, local) }, trustAfter, brokerdisk.KernelWriteBack())
}

// askStatus returns the running node's status. Unlike askNodeReport, it does not wait for the other nodes to dial this one.
func askStatus(ctx context.Context, cfg configs.Admin) (status.Cluster, error) {
	client, err := admin.OwnClient(cfg)
	if err != nil {
		return status.Cluster{}, err
	}
	defer client.Close()

	st, _, err := client.Status(ctx, cfg.Listen)
	return st, err
}

// askNodeReport returns the running node's status, and whether the other nodes can reach it.
func askNodeReport(ctx context.Context, cfg configs.Admin) (*NodeReport, error) {
	client, err := admin.OwnClient(cfg)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	st, _, err := client.Status(ctx, cfg.Listen)
	if errors.Is(err, admin.ErrUntrustedNode) {
		return nil, fmt.Errorf("%s presents a certificate other than the one in %s, or not a server certificate: %w", cfg.Listen, cfg.TLS.CertFile, err)
	}
	if err != nil {
		return nil, err
	}

	out := &NodeReport{Status: st}
	if out.PeerViews, err = client.Reach(ctx, cfg.Listen); err != nil {
		out.ReachError = err.Error()
	}
	return out, nil
}

// noticeCheck reports settings that are probably mistakes.
func noticeCheck(notices []configs.Notice) Check {
	return Check{Name: "settings", Run: func(context.Context) []Finding {
		var found []Finding
		for _, n := range notices {
			found = append(found, Finding{Check: n.Key, Severity: Warning, What: n.What, Why: n.Why, Next: n.Next})
		}
		return found
	}}
}

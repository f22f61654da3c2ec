package doctor

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"lockstep/configs"
	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/whereis"
)

const (
	// slowRoundTrip is the RTT above which a witness slows producers while a broker is down.
	slowRoundTrip = 20 * time.Millisecond
	// roundTrips is how many round trips are measured. The shortest one is reported.
	roundTrips = 3
)

// witnessChecks check a witness's raft.log_limit_bytes, and its network distance from its peers.
func witnessChecks(peers []Peer, logLimit int64, groups int) []Check {
	checks := []Check{{"log limit", func(context.Context) []Finding {
		part := logLimit / int64(groups)
		return ok("while a broker is down, each Raft group can store %d MiB, which lasts %s at 1 MB/s",
			part>>20, time.Duration(part/1e6)*time.Second)
	}}}
	for _, p := range peers {
		checks = append(checks, Check{fmt.Sprintf("peer %d", p.ID), func(ctx context.Context) []Finding { return measurePeer(ctx, p) }})
	}
	return checks
}

func measurePeer(ctx context.Context, p Peer) []Finding {
	best, failed := probePeer(ctx, p)
	if failed != nil {
		return failed
	}
	_, port, _ := net.SplitHostPort(p.Address) // valid, because connect succeeded
	for range roundTrips {
		// Dial the IP address, so that DNS is not part of the measurement.
		if c, failed := probePeer(ctx, Peer{ID: p.ID, Address: net.JoinHostPort(best.remote.String(), port)}); failed == nil {
			best.duration = min(best.duration, c.duration)
		}
	}
	return distanceFindings(p, best)
}

func distanceFindings(p Peer, c peerProbe) []Finding {
	what := fmt.Sprintf("a round trip to %s takes %s", p.Address, c.duration.Round(10*time.Microsecond))
	switch {
	case c.remote.IsLoopback() || c.remote.Equal(c.local):
		return []Finding{{Severity: Warning, What: fmt.Sprintf("node %d is on this machine: %s", p.ID, what),
			Why: "if the machine fails, two of three votes are gone", Next: "run the witness on a machine without a broker"}}
	case c.duration > slowRoundTrip:
		return []Finding{{Severity: Warning, What: what, Why: "while a broker is down, every acknowledgement waits for the witness",
			Next: "run the witness closer to the brokers"}}
	}
	return ok("%s", what)
}

// witnessFindings warns if the witness shares a rack with another node.
func witnessFindings(nodes []status.Node) (out []Finding) {
	i := slices.IndexFunc(nodes, func(n status.Node) bool { return n.Witness })
	if i < 0 {
		return nil
	}
	w := &nodes[i]
	for _, n := range nodes {
		if n.Witness || n.Rack == "" || n.Rack != w.Rack {
			continue
		}
		out = append(out, Finding{Severity: Warning, What: fmt.Sprintf("the witness, node %d, shares rack %q with node %d", w.ID, w.Rack, n.ID),
			Why: "if the rack fails, two of three votes are gone", Next: "run the witness in a third rack or zone"})
	}
	return out
}

// ExamineWitness is Examine for a node without a broker and without clients.
func ExamineWitness(ctx context.Context, cfg configs.Config) []Finding {
	limit := int64(cfg.Raft.Log.LogLimitBytes)
	checks := []Check{noticeCheck(cfg.Notices(os.Environ())), ownNameCheck(whereis.This(), cfg), secondClusterCheck(cfg)}
	checks = append(checks, diskChecks(cfg.DataDir, nil, cfg.Raft.Log.StoreTimeout, limit)...)
	checks = append(checks, witnessChecks(otherPeers(cfg), limit, cfg.Raft.Groups)...)
	checks = append(checks, certificateChecks(configs.Config{Raft: cfg.Raft, Admin: cfg.Admin})...)
	if cfg.Admin.ReadableToken() {
		checks = append(checks, readableTokenCheck(cfg.Admin.Listen))
	}
	checks = append(checks, runningNodeCheck(func(ctx context.Context) (*NodeReport, error) { return askNodeReport(ctx, cfg.Admin) },
		map[string]string{"raft.listen": cfg.Raft.Listen, "admin.listen": cfg.Admin.Listen}))
	checks = append(checks, ownerCheck(cfg.DataDir, cfg.DataDir))
	checks = append(checks, witnessUpgradeChecks(cfg)...)
	return runChecks(ctx, checks)
}

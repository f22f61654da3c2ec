package node

import (
	"cmp"
	"context"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/internal/backup"
	"lockstep/internal/backup/archive"
	"lockstep/internal/broker"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/offsetgap"
	"lockstep/internal/replica/rebuild"
	"lockstep/transport"
)

// RecoverOptions are an operator's decisions about a recovery.
type RecoverOptions struct {
	// SkipOffsets is the gap of every partition. If it is nil, the recovery chooses gaps that cover the lost offsets.
	SkipOffsets *int64
	// LostAt is a time after which the lost nodes took no records. If it is zero, they may have taken records until now.
	LostAt time.Time
	// Confirm, if set, sees the gaps before anything changes. Its error ends the recovery.
	Confirm func(offsetgap.Plan) error
}

// Recovered is the result of Recover.
type Recovered struct {
	*raftnode.Recovered
	Gaps offsetgap.Plan `json:"gaps"`
}

// Recover turns the stopped node into a single-node cluster, for use after the majority is lost. network is nil for TCP.
func Recover(network transport.Network, cfg configs.Config, version string, log hclog.Logger, o RecoverOptions) (*Recovered, error) {
	c, err := raftConfig(cfg, version, newCertificates(log), log)
	if err != nil {
		return nil, err
	}
	c.Broker = survivorsBroker{cfg: cfg, network: network, log: log.Named("broker")}
	n := raftnode.New(c)
	n.UseNetwork(network)

	var out Recovered
	out.Recovered, err = n.Recover(func(plan *fsm.RecoveryPlan, catalog *fsm.Catalog) error {
		r := offsetgap.Recovery{Partitions: plan.Partitions, Until: cmp.Or(o.LostAt, time.Now())}
		var gaps map[fsm.TP]int64
		if o.SkipOffsets != nil {
			gaps = r.SameGaps(*o.SkipOffsets)
		} else {
			r.BackupEnds = backupEnds(cfg, catalog, r.LostSince(), log)
			gaps = r.Gaps()
		}
		plan.LeaveGaps(gaps)
		out.Gaps = r.Describe(gaps)
		if o.Confirm == nil {
			return nil
		}
		return o.Confirm(out.Gaps)
	})
	if err != nil {
		return nil, err
	}
	return &out, nil
}

// backupEndsTimeout is how long a recovery waits for the backup's store, which may have been lost with the other machines.
const backupEndsTimeout = 30 * time.Second

// backupEnds returns the log end offsets that the backup knows. The gaps have a margin without them, so a failure only warns.
func backupEnds(cfg configs.Config, catalog *fsm.Catalog, since time.Time, log hclog.Logger) (ends map[fsm.TP]int64) {
	if cfg.Backup.To == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), backupEndsTimeout)
	defer cancel()

	store, err := archive.New(cfg.Backup)
	if err == nil {
		ends, err = backup.NewestEnds(ctx, store, cfg.Cluster.ID, catalog, since)
	}
	if err != nil {
		log.Warn("the recovery cannot read how far the logs had reached in the backup, so the gaps follow from the partitions' rates", "error", err)
	}
	return ends
}

// survivorsBroker is the broker of a stopped node. A recovery calls only Ahead, which connects for that one check.
type survivorsBroker struct {
	raftnode.LocalBroker
	cfg     configs.Config
	network transport.Network
	log     hclog.Logger
}

// Ahead implements raftnode.LocalBroker.
func (s survivorsBroker) Ahead(ctx context.Context, groups []*fsm.Group, copied bool) (string, error) {
	diverged, err := rebuild.StoredDiverged(s.cfg.DataDir)
	if err != nil {
		return "", err
	}
	brokerTLS, brokerSASL, err := BrokerSecurity(s.cfg.Broker)
	if err != nil {
		return "", err
	}

	toBroker := newBrokerNetwork(s.network, s.cfg, s.log)
	toBroker.Open()
	defer toBroker.Close()
	b := newLocalBroker(broker.Config{BootstrapServer: s.cfg.Broker.BootstrapServer, TLS: brokerTLS, SASL: brokerSASL,
		Network: toBroker, RequestTimeout: s.cfg.Broker.RequestTimeout, Logger: s.log})
	defer func() { _ = b.Close() }() // nothing was written

	return brokerCheck{b, s.cfg, diverged}.Ahead(ctx, groups, copied)
}

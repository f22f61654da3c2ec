package migrate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/gofrs/flock"
	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/adopt/decisions"
	"lockstep/internal/adopt/leaving"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/broker"
	"lockstep/internal/node"
	"lockstep/internal/replica/apply/store"
)

// stoppedWithin is how long a node that has left may take to end.
const stoppedWithin = 30 * time.Second

// privateAccess is how the node reaches its broker.
func privateAccess(cfg configs.Config) (broker.Config, error) {
	secure, login, err := node.BrokerSecurity(cfg.Broker)
	return broker.Config{BootstrapServer: cfg.Broker.BootstrapServer, TLS: secure, SASL: login, Logger: hclog.NewNullLogger()}, err
}

// withBroker wraps no error but standalone.ErrNoState, because a cause would get advice on the admin port.
func (l *departure) withBroker(use func(*broker.Admin) error) error {
	access, err := privateAccess(l.Config)
	if err != nil {
		return err
	}

	own := broker.NewAdmin(access)
	err = errors.Join(use(own), own.Close())
	if err == nil || errors.Is(err, standalone.ErrNoState) {
		return err
	}
	return fmt.Errorf("the broker at %s: %s", access.BootstrapServer, err.Error())
}

// awaitPrivatePort returns when the broker has opened its private port. With systemd, it starts a broker that is stopped.
func (l *departure) awaitPrivatePort(ctx context.Context, unit string) error {
	addr := l.Config.Broker.BootstrapServer
	if accepts(ctx, addr) {
		return nil
	}
	if unit == "" {
		return l.retry(ctx, nodesWithin, func() error {
			if accepts(ctx, addr) {
				return nil
			}
			return fmt.Errorf("the broker does not listen at %s: start it with the settings that it had behind the node", addr)
		})
	}
	if hasPort(l.Config.Listeners) {
		return fmt.Errorf("the broker has the clients' port, and does not listen at %s: run lockstep migrate, which puts Lockstep's lines back into its file, and restart it", addr)
	}

	l.say("Starting %s, which serves no client yet.", unit)
	if err := launch("start", unit); err != nil {
		return err
	}
	return l.awaitUnits(ctx, brokerWithin, []string{unit}, func(context.Context) string { return whyClosed(addr) })
}

// readKept returns what the node has noted on the broker. A broker that has just started may not know its topics yet.
func (l *departure) readKept(ctx context.Context) (kept standalone.State, err error) {
	unit := ""
	if l.record != nil {
		unit = l.record.Unit
	}
	if err := l.awaitPrivatePort(ctx, unit); err != nil {
		return kept, err
	}

	err = l.retry(ctx, firstNodesWithin, func() error {
		return l.withBroker(func(b *broker.Admin) (err error) {
			kept, err = standalone.Read(ctx, b)
			return err
		})
	})
	if err == nil && (kept.ID != l.Config.Cluster.ID || kept.Node != l.self()) {
		err = fmt.Errorf("the broker belongs to node %d of the cluster %q, and this is node %d of %q: check broker.bootstrap_server",
			kept.Node, kept.ID, l.self(), l.Config.Cluster.ID)
	}
	return kept, err
}

// stopOwnNode fails while a process may still write to the broker. In another container, only its lock shows it.
func (l *departure) stopOwnNode(ctx context.Context) error {
	_ = l.setStage(ctx, l.self(), leaving.Left) // only a node that works follows this
	if l.record != nil && l.state.Forced {      // it may hang, or be about to start again
		if err := control("stop", nodeUnit); err != nil {
			return err
		}
	}

	return l.retry(ctx, stoppedWithin, func() error {
		if accepts(ctx, hostPort(l.Addr)) || isLocked(filepath.Join(l.Config.DataDir, store.FileName)) {
			return errors.New("this machine's node still runs: kill its process, which does not start again")
		}
		return nil
	})
}

func isLocked(path string) bool {
	lock := flock.New(path, flock.SetFlag(os.O_RDONLY)) // it must not create the file
	defer lock.Close()
	isFree, err := lock.TryRLock()
	return err == nil && !isFree
}

// handBack gives the broker what it cannot have while a node writes to it, and deletes the state that would be outdated from now on.
func (l *departure) handBack(ctx context.Context) error {
	if !l.state.HandBack {
		return nil
	}
	kept, err := l.readKept(ctx)
	if err != nil && !errors.Is(err, standalone.ErrNoState) { // an earlier run may have deleted it
		return err
	}

	err = l.withBroker(func(b *broker.Admin) error {
		report, err := standalone.HandBack(ctx, b, kept)
		if err != nil {
			return err
		}
		l.sayHandedBack(report)
		if l.state.Forced { // otherwise the node has just written every offset
			refused, err := kept.Decisions.CommitOffsets(ctx, b)
			if err != nil {
				return err
			}
			l.sayRefused(refused)
		}
		l.lowerOffsets(ctx, kept)
		if err := l.sayReserved(ctx, kept); err != nil {
			return err
		}
		syscall.Sync() // Kafka does not fsync, and no Raft log brings back what a power cut takes from now on
		return standalone.Forget(ctx, b)
	})
	if err != nil {
		return err
	}

	l.state.HandBack = false
	return l.machine().Write(l.state) // this also lets the node's process end
}

// lowerOffsets only warns, because a group that cannot be read must not keep the broker from serving.
func (l *departure) lowerOffsets(ctx context.Context, kept standalone.State) {
	if !l.state.Forced { // the node has just compared every offset with its log
		return
	}
	access, err := privateAccess(l.Config)
	if err == nil {
		err = standalone.LowerOffsets(ctx, access, kept)
	}
	if err != nil {
		l.say("Take care: a committed offset may be beyond the end of its log: %v. Before producers start, look for a negative lag with kafka-consumer-groups.sh.", err)
	}
}

// sayRefused prints every offset, because the broker's state is deleted next.
func (l *departure) sayRefused(refused []decisions.RefusedOffsets) {
	for _, r := range refused {
		l.say("Take care: the broker has not taken the offsets that transactions have committed for the group %q: %v. Before the group "+
			"starts, set them with kafka-consumer-groups.sh --reset-offsets --from-file, or it repeats its work:", r.Group, r.Err)
		for _, o := range r.Offsets {
			l.say("  %s,%d,%d", o.Topic, o.Partition, o.Offset)
		}
	}
}

// sayReserved names the topics whose gap was never written. The broker continues at their log ends.
func (l *departure) sayReserved(ctx context.Context, kept standalone.State) error {
	access, err := privateAccess(l.Config)
	if err != nil {
		return err
	}
	topics, err := standalone.WithReservedOffsets(ctx, access, kept)
	if len(topics) > 0 {
		l.say("Take care: the topics %q have partitions without a record since a recovery or a restore, and the broker will use the "+
			"offsets of their lost records again. Before producers start, move each consumer that stores its own position back to "+
			"the log end offset.", topics)
	}
	return err
}

func (l *departure) sayHandedBack(r standalone.Report) {
	if len(r.Committed) > 0 {
		l.say("Committed transactions got their missing markers in the topics %q.", r.Committed)
	}
	if len(r.Aborted) > 0 {
		l.say("Open transactions were aborted in the topics %q.", r.Aborted)
	}
	if len(r.Unknown) > 0 {
		l.say("Take care: the configs of the topics %q are not known. They keep all records until you set their retention.", r.Unknown)
	}
	if len(r.Refused) > 0 {
		l.say("Take care: the broker has refused a config of the topics %q. Check them with kafka-configs.sh.", r.Refused)
	}
}

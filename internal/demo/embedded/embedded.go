// Package embedded is the broker of `lockstep demo` and of fast tests: kfake, from
// franz-go, in a child process.
//
// Do not use it for important data. One goroutine does all its work. After a crash, but
// not after a clean stop, it has lost the producers' sequences and the log starts that
// DeleteRecords moved. Compaction moves a log start back to the beginning of its batch, and
// leaves out topics that have had a transaction. It runs in its own process so that a bug in it
// cannot crash a node.
package embedded

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

var (
	// ErrNoDataDir is returned when Config.DataDir is empty. Without it, kfake would keep
	// everything in memory.
	ErrNoDataDir = errors.New("embedded broker needs a data directory")
	// ErrNotReady is returned when a child ended, or ctx did, before the broker listened.
	ErrNotReady = errors.New("embedded broker did not become ready")
)

// readyPrefix begins the line with the address.
const readyPrefix = "ready "

// Config configures the broker in the child process.
type Config struct {
	// Listen is host:port. Port 0 takes a free port.
	Listen string
	// DataDir holds all state. The broker locks it, and waits for another broker that
	// still uses it.
	DataDir string
	// Ready gets the line "ready host:port" when the broker listens.
	Ready io.Writer
	// Parent is the standard input, which the parent process keeps open. The broker stops at EOF. May be nil.
	Parent io.Reader
	// Front, if set, starts a proxy on ln in front of the broker, and returns its stop function. Only tests set it.
	Front func(ln net.Listener, broker string) (stop func())
	// Settings are broker configs, such as message.max.bytes. Only tests set them.
	Settings map[string]string
	// Logger receives the broker's warnings.
	Logger hclog.Logger
}

// Run runs the broker until ctx or Parent ends, and then closes it cleanly. Only a clean
// end saves the producers' sequences, so the caller must end ctx on SIGTERM. The broker's
// node id is 0.
func Run(ctx context.Context, cfg Config) error {
	if cfg.DataDir == "" {
		return ErrNoDataDir
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if cfg.Parent != nil {
		// This read ends only with the parent. If ctx ends first, the process exits anyway.
		go func() {
			_, _ = io.Copy(io.Discard, cfg.Parent)
			cancel()
		}()
	}
	lock, err := lockDir(ctx, cfg.DataDir)
	if err != nil {
		return fmt.Errorf("lock data directory %s: %w", cfg.DataDir, err)
	}
	defer lock.Close()

	addr, stop, err := serve(cfg)
	if err != nil {
		return fmt.Errorf("start embedded broker: %w", err)
	}
	defer stop()
	if _, err := fmt.Fprintf(cfg.Ready, "%s%s\n", readyPrefix, addr); err != nil {
		return fmt.Errorf("write the ready line: %w", err)
	}
	<-ctx.Done()
	return nil
}

// serve starts the broker, behind its Front if it has one.
func serve(cfg Config) (addr string, stop func(), err error) {
	if cfg.Front == nil {
		b, err := Open(cfg)
		if err != nil {
			return "", nil, err
		}
		return b.Addr(), b.Close, nil
	}
	ln, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		return "", nil, err
	}
	cfg.Listen = "127.0.0.1:0"
	b, err := Open(cfg)
	if err != nil {
		return "", nil, errors.Join(err, ln.Close())
	}
	stopFront := cfg.Front(ln, b.Addr())
	return ln.Addr().String(), func() { stopFront(); b.Close() }, nil
}

// Broker is the embedded broker in this process.
type Broker struct {
	// Cluster is for a test's control functions. It sees transactional batches and markers as plain batches.
	// Delete and configure a topic with transactions by Kafka requests, so that the front knows of it.
	Cluster *kfake.Cluster
	front   *front
}

// Open starts a broker with Listen, DataDir and Logger of cfg. It does not lock the directory.
func Open(cfg Config) (*Broker, error) {
	ln, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		return nil, err
	}
	return OpenOn(ln, cfg)
}

// OpenOn is Open on the caller's listener. The broker closes it.
func OpenOn(ln net.Listener, cfg Config) (b *Broker, err error) {
	b = &Broker{front: newFront(ln, cfg.Logger)}
	if b.Cluster, err = openKfake(cfg, b.front.inner); err != nil {
		b.front.close()
		return nil, err
	}
	if err := b.front.open(b.Cluster); err != nil {
		b.Close()
		return nil, err
	}
	return b, nil
}

// Addr returns the broker's host:port.
func (b *Broker) Addr() string { return b.front.ln.Addr().String() }

// Close stops the broker cleanly. Idempotent.
func (b *Broker) Close() {
	b.front.close()
	b.Cluster.Close()
}

func openKfake(cfg Config, ln net.Listener) (*kfake.Cluster, error) {
	if err := keepEmptiedLogs(cfg.DataDir); err != nil {
		return nil, err
	}

	cluster, err := kfake.NewCluster(
		kfake.NumBrokers(1),
		kfake.ClusterID("lockstep-embedded"),
		kfake.DataDir(cfg.DataDir),
		kfake.BrokerConfigs(cfg.Settings),
		// With a released version, kfake also accepts a first sequence other than 0 in a
		// new partition (KAFKA-15591), which copies of a log need.
		kfake.MaxVersions(kversion.V4_0_0()),
		kfake.ListenFn(func(_, _ string) (net.Listener, error) { return ln, nil }),
		kfake.WithLogger(brokerLog{cfg.Logger}),
	)
	if err != nil {
		return nil, err
	}
	cluster.ControlKey(int16(kmsg.OffsetFetch), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		req, ok := kreq.(*kmsg.OffsetFetchRequest)
		if !ok || !allUnknown(cluster, req) {
			return nil, nil, false
		}
		return nothingCommitted(req), nil, true
	})
	cluster.ControlKey(int16(kmsg.JoinGroup), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		req, ok := kreq.(*kmsg.JoinGroupRequest)
		if !ok || !uncountable(req) {
			return nil, nil, false
		}
		return inconsistent(req), nil, true
	})
	return cluster, nil
}

// brokerLog passes kfake's messages to the logger.
type brokerLog struct{ logger hclog.Logger }

// Logf implements kfake.Logger.
func (l brokerLog) Logf(level kfake.LogLevel, format string, args ...any) {
	to := hclog.Debug
	switch level {
	case kfake.LogLevelError:
		to = hclog.Error
	case kfake.LogLevelWarn:
		to = hclog.Warn
	}
	if l.logger.GetLevel() <= to {
		l.logger.Log(to, "embedded broker", "says", fmt.Sprintf(format, args...))
	}
}

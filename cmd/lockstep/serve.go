package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/adopt/leaving"
	"lockstep/internal/node"
	"lockstep/internal/sys/logqueue"
	"lockstep/internal/sys/maxprocs"
	"lockstep/internal/sys/timerslack"
	"lockstep/internal/sys/watch"
)

func serveCommand() *cobra.Command {
	var sets []string
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run one node, as the sidecar of its broker",
		Long: `Run one node, as the sidecar of its broker. On SIGTERM or an interrupt, the node transfers its
leadership and stops. The package's systemd unit runs this command.

--set overrides the environment, and the environment overrides the configuration file. lockstep
init writes the file, and lockstep config prints and checks the resulting configuration.`,
		Example: `  lockstep serve --config /etc/lockstep/lockstep.yaml --set log.level=debug`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			effective, err := loadToServe(cmd, sets)
			if err != nil {
				return err
			}
			if err := checkDataDirOwner(effective.Config.DataDir, os.Geteuid()); err != nil {
				return err
			}
			if err := (leaving.Machine{ConfigFile: effective.File}).CheckStart(); err != nil {
				return err
			}

			cfg := effective.Config
			queue := queueFor(cfg.Log, cmd.ErrOrStderr())
			cmd.SetErr(queue) // main writes the last error there, and closes it
			err = serve(cfg, effective.File, queue)
			if errors.Is(err, leaving.ErrLeft) {
				return err // the unit does not restart the node after the exit code of wrong usage
			}
			return failed(err)
		},
	}
	configFlag(cmd, ownFileUsage)
	cmd.Flags().StringArrayVar(&sets, "set", nil, "override a setting, for example --set raft.groups=1 (may be repeated)")
	return cmd
}

// raftNoise are messages that hashicorp/raft repeats several times a second while a peer is down, or for every snapshot. The
// transport and lockstep status report the same facts once.
var raftNoise = []string{
	"failed to heartbeat to", "failed to appendEntries to", "failed to contact", "failed to pipeline appendEntries",
	"failed to make requestVote RPC", "failed to get peer's address", "aborting pipeline replication", "pipelining replication",
	"starting snapshot up to", "creating new snapshot", "reaping snapshot", "compacting logs", "snapshot complete up to",
	"added peer, starting replication", "rejecting pre-vote request since we have a leader", "rejecting vote request since we have a leader",
}

// excludeNoise removes these messages from the log, unless its level is debug.
func excludeNoise(cfg configs.Log) func(hclog.Level, string, ...any) bool {
	if hclog.LevelFromString(cfg.Level) <= hclog.Debug {
		return nil
	}
	return func(_ hclog.Level, msg string, _ ...any) bool { return slices.Contains(raftNoise, msg) }
}

func newLogger(cfg configs.Log, out io.Writer) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{
		Exclude:    excludeNoise(cfg),
		Name:       "lockstep",
		Level:      hclog.LevelFromString(cfg.Level),
		JSONFormat: cfg.Format == configs.LogFormatJSON,
		Output:     out,
		TimeFormat: "2006-01-02T15:04:05.000Z07:00",
	})
}

// untilStopped returns nil when a signal stops the node or it has left, or an error when the node cannot continue. It ignores SIGHUP, which
// operators send to reload settings, and which must not stop a leader.
func untilStopped(n node.Process, log hclog.Logger, signals <-chan os.Signal) error {
	raftFailed, applierFailed := n.Failed()
	for {
		select {
		case s := <-signals:
			if s == syscall.SIGHUP {
				log.Warn("ignoring SIGHUP", "next", "to change settings, restart the node; new certificates need no restart; lockstep log-level changes the log level")
				continue
			}
			log.Info("stopping", "signal", s.String())
			return nil
		case <-n.Left():
			log.Info("stopping, because this node has left its cluster", "next", "disable this service")
			return nil
		case <-raftFailed:
			return n.Err()
		case <-applierFailed:
			return n.Err()
		}
	}
}

// serve runs a node until a signal stops it or it cannot continue.
func serve(cfg configs.Config, configFile string, queue *logqueue.Queue) error {
	followState := limitMemory(cfg.Limits.MemoryBudget)
	log, output := processLog(cfg.Log, queue)
	if err := timerslack.Raise(); err != nil {
		log.Debug("cannot raise the timer slack, so a light load costs more CPU", "error", err)
	}

	logNotices(log, cfg.Notices(os.Environ()))
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	n, err := node.NewProcess(nil, cfg, configFile, version, log, output)
	if err != nil {
		return err
	}
	n.OnStateMemory(followState)
	if err := n.Open(); err != nil {
		return errors.Join(err, n.Close())
	}
	defer maxprocs.Start()()
	notify := func(state, status string) {
		if err := notifyManager(state, status); err != nil {
			log.Warn("cannot notify the service manager", "error", err, "next", "check NotifyAccess and the unit's Type")
		}
	}
	does := fmt.Sprint("serves ", n.Addrs())
	if cfg.Node.Witness {
		does = "is the witness"
	}
	notify(daemon.SdNotifyReady, fmt.Sprintf("node %d %s; lockstep status --admin %s shows the cluster's health", cfg.Node.ID, does, node.AdminAddress(cfg)))
	why := untilStopped(n, log, signals)
	go notify(daemon.SdNotifyStopping, "transferring leadership and letting clients finish") // a frozen manager must not delay the stop
	done := make(chan error, 1)
	go func() {
		if why == nil && !watch.Closed(n.Left()) {
			ctx, cancel := context.WithTimeout(context.Background(), node.StopTimeout)
			defer cancel()
			n.Drain(ctx)
		}
		done <- n.Close()
	}()
	err = errors.Join(why, awaitStop(done, signals))
	if err == nil && watch.Closed(n.Left()) {
		awaitHandBack(cfg.DataDir, signals)
	}
	return err
}

// awaitHandBack ends at any signal, because the node has stopped already. Under systemd no command depends on this process.
func awaitHandBack(dataDir string, signals <-chan os.Signal) {
	if os.Getenv(notifyEnv) != "" {
		return
	}

	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		leaving.AwaitHandBack(ctx, dataDir)
		cancel()
	}()

	select {
	case <-signals:
		cancel()
	case <-ctx.Done():
	}
}

// awaitStop waits until a stop is done, takes too long or is ended by a second signal. It
// ignores SIGHUP, as untilStopped does.
func awaitStop(done <-chan error, signals <-chan os.Signal) error {
	timeout := time.After(2 * node.StopTimeout)
	for {
		select {
		case err := <-done:
			return err
		case s := <-signals:
			if s != syscall.SIGHUP {
				return fmt.Errorf("ended by a second signal: %s", s)
			}
		case <-timeout:
			return errors.New("did not stop in time")
		}
	}
}

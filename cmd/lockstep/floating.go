package main

import (
	"errors"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/cobra"

	"lockstep/internal/floating"
)

func floatingCommand() *cobra.Command {
	var sets []string
	cmd := &cobra.Command{
		Use:   "floating",
		Short: "Manage the floating addresses (virtual IPs) of this machine's node",
		Long: `Add and remove floating addresses (virtual IPs) on this machine as its node requests them, until
SIGTERM or an interrupt. The package's systemd unit lockstep-floating runs this command.

The command needs CAP_NET_ADMIN and CAP_NET_RAW, so that the node itself can run without them. It
manages only the addresses in floating.addresses, and never takes an address on which another
machine responds. When it stops, it leaves the node's own address in place only if the node is
still running.`,
		Example: `  lockstep floating --config /etc/lockstep/lockstep.yaml`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := loadConfig(cmd, sets)
			if err != nil {
				return err
			}
			if cfg.FloatingAddresses() == nil {
				return errors.New("this node has no floating.addresses: set them, or disable the unit lockstep-floating")
			}

			queue := queueFor(cfg.Log, cmd.ErrOrStderr())
			cmd.SetErr(queue) // main writes the last error there, and closes it
			log, _ := processLog(cfg.Log, queue)
			helper, err := floating.NewHelper(cfg, log.Named("floating"))
			if err != nil {
				return failed(err)
			}

			ctx, cancel := interruptible()
			defer cancel()
			helper.OnProgress = feedWatchdog()
			helper.Run(ctx)
			return nil
		},
	}
	configFlag(cmd, ownFileUsage)
	cmd.Flags().StringArrayVar(&sets, "set", nil, "override a setting, for example --set log.level=debug (may be repeated)")
	return cmd
}

// feedWatchdog returns a function that tells the service manager, once a second, that the process works. That function
// does not wait for the manager, because the helper must give up its addresses in time even if the manager is frozen.
func feedWatchdog() func() {
	const state = daemon.SdNotifyReady + "\n" + daemon.SdNotifyWatchdog
	var last time.Time
	var sending sync.Mutex
	return func() {
		if time.Since(last) < time.Second || !sending.TryLock() {
			return
		}
		last = time.Now()
		go func() {
			defer sending.Unlock()
			_ = notifyManager(state, "holds the addresses that lockstep status shows") // after a failure, the manager restarts the helper
		}()
	}
}

package main

import (
	"errors"
	"time"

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

// feedWatchdog returns a function that tells the service manager, once a second, that the process works.
func feedWatchdog() func() {
	var last time.Time
	return func() {
		if time.Since(last) >= time.Second {
			last = time.Now()
			_ = notifyManager(notifyReady+"\nWATCHDOG=1", "holds the addresses that lockstep status shows") // the manager then restarts it
		}
	}
}

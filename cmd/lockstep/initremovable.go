package main

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/ops/migrate"
	"lockstep/internal/ops/roster"
	"lockstep/internal/ops/setup"
)

// askPeersWithin bounds how long a package manager waits for machines that are off.
const askPeersWithin = 10 * time.Second

var errStandsBeforeBroker = errors.New(`the package is not removed, because clients reach this machine's broker only through its node.
To give the clients the broker back, first run: sudo lockstep leave --keep-this-broker
If the node cannot run, add --force to that command.
To take only this machine out of a larger cluster, first run lockstep members remove with its id.
If no client needs this machine any more, see docs/start/install.md#uninstall`)

var errUnfinished = errors.New("the package is not removed, because lockstep migrate or lockstep leave --keep-this-broker has not finished " +
	"on this machine: run that command again first")

func initRemovableCommand() *cobra.Command {
	var f adminFlags
	cmd := &cobra.Command{
		Use:    "removable",
		Short:  "Fail if clients need the node of this machine",
		Hidden: true, // only the packages' scripts use it
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			file, _ := configFile(cmd)
			if file == "" {
				return nil
			}
			if migrate.IsUnfinished(file) {
				return failed(errUnfinished)
			}
			if !setup.StandsBeforeBroker(file) || wasRemoved(cmd) {
				return nil
			}
			return failed(errStandsBeforeBroker)
		},
	}
	f.add(cmd)
	return cmd
}

// wasRemoved asks the other nodes, because a removed node is stopped, and may have been down at its removal.
func wasRemoved(cmd *cobra.Command) bool {
	cfg, err := ownConfig(cmd)
	if err != nil {
		return false
	}
	addrs := peerAdmins(cfg)
	for _, addr := range addrs {
		if cmd.Flags().Set("admin", addr) != nil {
			return false
		}
	}

	removed := false
	err = withClient(cmd, func(ctx context.Context, client *admin.Client) error {
		ctx, cancel := context.WithTimeout(ctx, askPeersWithin)
		defer cancel()
		removed = roster.IsGone(ctx, client, addrs, cfg.Cluster.ID, cfg.Node.ID)
		return nil
	})
	return err == nil && removed
}

// peerAdmins returns the admin ports of the other nodes in raft.peers, which lockstep init gives the same number.
func peerAdmins(cfg configs.Config) (addrs []string) {
	_, port, _ := net.SplitHostPort(cfg.Admin.Listen) // an invalid address reaches no node
	for _, p := range cfg.Raft.Peers {
		if host, _, err := net.SplitHostPort(p.Address); err == nil && p.ID != cfg.Node.ID {
			addrs = append(addrs, net.JoinHostPort(host, port))
		}
	}
	return addrs
}

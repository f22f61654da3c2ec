package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/ops/doctor"
	"lockstep/internal/ops/kubemove"
	"lockstep/internal/sys/smallfile"
)

// takeoverCommand is what the Helm chart's Jobs run with takeover.service.
func takeoverCommand() *cobra.Command {
	var t kubemove.Takeover
	var users []string
	var passwords, brokers string
	var checkOnly bool
	cmd := &cobra.Command{
		Use:       "takeover check|settings|move|rollback",
		Short:     "Migrate a broker in Kubernetes into the cluster; the Helm chart runs this command",
		Args:      cobra.MatchAll(cobra.ExactArgs(1), cobra.OnlyValidArgs),
		ValidArgs: []string{"check", "settings", "move", "rollback"},
		Hidden:    true,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			t.Node, err = loadConfig(cmd, []string{"node.id=1"})
			if args[0] == "rollback" { // without takeover.service the file is missing
				return failed(errors.Join(t.MayRollBack(), err))
			} else if err != nil {
				return err
			}
			if t.API, err = kubemove.InPod(); err != nil {
				return err
			}
			if t.Passwords, err = kubemove.ReadPasswords(users, passwords); err != nil {
				return failed(err)
			}
			if err := readBrokers(brokers, &t.Values); err != nil {
				return failed(err)
			}
			t.Log = newLogger(t.Node.Log, cmd.ErrOrStderr())
			ctx, cancel := interruptible()
			defer cancel()
			switch args[0] {
			case "move":
				t.StorePrescan = prescanSender(t.Node)
				return failed(kubemove.New(t).Move(ctx))
			case "settings":
				return failed(kubemove.New(t).CheckSettings(ctx))
			}
			found, err := kubemove.New(t).Check(ctx)
			return failed(showCheck(cmd.OutOrStdout(), found, err, checkOnly))
		},
	}
	configFlag(cmd, "the configuration of node 1")
	cmd.Flags().StringVar(&t.Release, "release", "", "name of the chart's release")
	cmd.Flags().StringVar(&t.Service, "service", "", "Service by which clients find the broker")
	cmd.Flags().BoolVar(&t.RequirePolicy, "require-network-policy", true, "refuse unless a NetworkPolicy keeps other pods from the broker")
	cmd.Flags().StringArrayVar(&users, "scram-user", nil, "user whose password is set again through the node (may be repeated)")
	cmd.Flags().StringVar(&passwords, "scram-passwords", "", "file with their passwords, separated by commas")
	cmd.Flags().StringVar(&t.Values.NodesFile, "nodes", "", "the configuration of the other nodes")
	cmd.Flags().StringVar(&brokers, "brokers", "", "file with the settings of the chart's brokers, as a JSON object")
	cmd.Flags().StringArrayVar(&t.Values.Changed, "changed", nil, "setting that may differ from the old broker's (may be repeated)")
	cmd.Flags().BoolVar(&checkOnly, "only", false, "fail after the check, so that Helm installs nothing")
	return cmd
}

// prescanSender reaches the admin port of the only node. The Job mounts the CA and the token where the node has them.
func prescanSender(first configs.Config) func(context.Context, []byte) error {
	return func(ctx context.Context, encoded []byte) error {
		secure, err := admin.ClientTLS(first.Raft.TLS.CAFile, "", "")
		if err != nil {
			return err
		}
		client := admin.NewClient(secure)
		defer client.Close()
		if client.Token, err = admin.ReadToken(first.Admin.TokenFile); err != nil {
			return err
		}

		// The configuration is valid.
		host, _, _ := net.SplitHostPort(first.Raft.Peers[0].Address)
		_, port, _ := net.SplitHostPort(first.Admin.Listen)
		return client.StorePrescan(ctx, net.JoinHostPort(host, port), encoded)
	}
}

// readBrokers loads the brokers' settings into v, and the environment, which the Job shares with the nodes.
func readBrokers(file string, v *kubemove.Values) error {
	v.Environ = os.Environ()
	raw, err := smallfile.Read(file)
	if err == nil {
		err = json.Unmarshal(raw, &v.Brokers)
	}
	if err != nil {
		return fmt.Errorf("--brokers: %w", err)
	}
	return nil
}

// showCheck returns an error if the installation is to stop.
func showCheck(w io.Writer, found []doctor.Finding, obstacles error, checkOnly bool) error {
	if obstacles != nil {
		return fmt.Errorf("the broker is not migrated, and serves its clients as before:\n%w", obstacles)
	}
	switch err := doctor.Print(w, found); {
	case err != nil:
		return err
	case doctor.HasErrors(found):
		return errors.New("the broker is not migrated: follow the lines that begin with next, and install again")
	case checkOnly:
		return errors.New("nothing blocks the migration: install again without takeover.checkOnly")
	}
	return nil
}

package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"lockstep/fsm"
	"lockstep/internal/ops/admin"
)

func authorizerCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "authorizer",
		Short: "Turn authorization on or off, one broker at a time",
		Long: `Turn authorization on or off, one broker at a time.

Once most brokers have an authorizer, the cluster requires it: a node whose broker has none
serves no client. These commands let the brokers differ while you change authorizer.class.name
in their files. They change no broker. Each of them cancels the other.`,
		Example: `  lockstep authorizer add`,
		Args:    cobra.NoArgs,
	}

	cmd.AddCommand(authorizerRequest(&cobra.Command{
		Use:   "add",
		Short: "Let all nodes serve until every broker has an authorizer",
		Long: `Let all nodes serve until every broker has an authorizer. From then on the cluster requires it.
Run this before you change the first broker. It changes nothing if an authorizer is required already.`,
		Example: `  lockstep authorizer add`,
	}, fsm.AuthorizerAdding, "accepted: set authorizer.class.name on each broker that lacks it, and restart one at a time"))

	cmd.AddCommand(authorizerRequest(&cobra.Command{
		Use:   "remove",
		Short: "Stop requiring an authorizer",
		Long: `Stop requiring an authorizer. A node whose broker has none serves clients at once, and through it
every client may read, write and delete every topic. The cluster keeps its ACLs.`,
		Example: `  lockstep authorizer remove`,
	}, fsm.AuthorizerRemoving, "accepted: delete authorizer.class.name on each broker that has it, and restart one at a time"))
	return cmd
}

func authorizerRequest(cmd *cobra.Command, to fsm.Authorizer, done string) *cobra.Command {
	var f adminFlags
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return f.askAny(cmd, func(ctx context.Context, client *admin.Client, addr string) error {
			warnings, err := client.ChangeAuthorizer(ctx, addr, to)
			if err != nil {
				return err
			}

			printWarnings(cmd, warnings)
			_, err = fmt.Fprintln(cmd.OutOrStdout(), done)
			return err
		})
	}
	f.add(cmd)
	needsToken(cmd)
	return cmd
}

package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"lockstep/fsm"
	"lockstep/internal/admin"
	"lockstep/internal/cluster/status"
)

func authorizerCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "authorizer",
		Short: "Turn authorization on or off, one broker at a time",
		Long: `Turn authorization on or off, one broker at a time.

Once most brokers have an authorizer, the cluster requires one on every broker: a node whose
broker has no authorizer serves no clients. These commands allow the brokers to differ while you
change authorizer.class.name in their configuration files. The commands do not change the brokers,
and each one cancels the other.`,
		Example: `  lockstep authorizer add`,
		Args:    cobra.NoArgs,
	}

	cmd.AddCommand(authorizerAddCommand(), authorizerRemoveCommand())
	return cmd
}

func authorizerAddCommand() *cobra.Command {
	var f adminFlags
	cmd := &cobra.Command{
		Use:   "add",
		Short: "Let all nodes serve until every broker has an authorizer",
		Long: `Let all nodes keep serving until every broker has an authorizer. From then on, the cluster
requires an authorizer. Run this command before you change the first broker. It has no effect if
an authorizer is already required.`,
		Example: `  lockstep authorizer add`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.askAny(cmd, func(ctx context.Context, client *admin.Client, addr string) error {
				return changeAuthorizer(ctx, cmd, client, addr, fsm.AuthorizerAdding,
					"set authorizer.class.name on each broker that does not have it, and restart one at a time")
			})
		},
	}
	f.add(cmd)
	return cmd
}

func authorizerRemoveCommand() *cobra.Command {
	var f adminFlags
	var yes bool
	cmd := &cobra.Command{
		Use:   "remove",
		Short: "Stop requiring an authorizer",
		Long: `Stop requiring an authorizer. A node whose broker has no authorizer starts to serve clients at
once, and any client can read, write and delete any topic through that node. The cluster keeps its
ACLs.

The command lists the affected nodes. On a terminal, it asks for confirmation.`,
		Example: `  lockstep authorizer remove`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.askAny(cmd, func(ctx context.Context, client *admin.Client, addr string) error {
				return removeAuthorizer(ctx, cmd, client, addr, yes)
			})
		},
	}
	f.add(cmd)
	yesFlag(cmd, &yes)
	return cmd
}

func removeAuthorizer(ctx context.Context, cmd *cobra.Command, client *admin.Client, addr string, yes bool) error {
	st, _, err := client.Status(ctx, addr)
	if err != nil {
		return err
	}

	printWarnings(cmd, openedByRemoval(&st))
	if declined(ctx, cmd, yes, "Turn authorization off?") {
		return errNotCancelled
	}

	return changeAuthorizer(ctx, cmd, client, addr, fsm.AuthorizerRemoving,
		"delete authorizer.class.name on each broker that has it, and restart one at a time")
}

func changeAuthorizer(ctx context.Context, cmd *cobra.Command, client *admin.Client, addr string, to fsm.Authorizer, next string) error {
	warnings, err := client.ChangeAuthorizer(ctx, addr, to)
	if err != nil {
		return err
	}

	printWarnings(cmd, warnings)
	_, err = fmt.Fprintln(cmd.OutOrStdout(), "accepted:", next)
	return err
}

// openedByRemoval says which nodes no longer protect the cluster once it requires no authorizer.
func openedByRemoval(st *status.Cluster) []string {
	warnings := []string{"this turns authorization off: through a node whose broker has no authorizer, every client may read, write and delete every topic"}
	for i := range st.Nodes {
		switch n := &st.Nodes[i]; {
		case st.RefusesClients(n):
			warnings = append(warnings, fmt.Sprintf("node %d opens at once, because its broker has no authorizer. "+
				"To keep authorization, set authorizer.class.name on that broker instead, and restart it", n.ID))
		case n.Broker.MissingAuthorizer:
			warnings = append(warnings, fmt.Sprintf("node %d is open already, because its broker has no authorizer", n.ID))
		case !n.Witness && n.Broker.State != "up":
			warnings = append(warnings, fmt.Sprintf("node %d opens if its broker comes back without an authorizer", n.ID))
		}
	}
	return warnings
}

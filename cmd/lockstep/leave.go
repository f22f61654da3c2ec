package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/internal/adopt"
	"lockstep/internal/ops/admin"
)

// errIncompleteLeave ends leave with exit code 1. The output names the nodes and consumer
// groups.
var errIncompleteLeave = errors.New("some brokers lack committed offsets, markers or retention: see above, then run the command again; it does not change correct offsets")

func leaveCommand() *cobra.Command {
	var f adminFlags
	var o adopt.LeaveOrder
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Give every broker the committed offsets and the retention of its topics, before you stop using lockstep",
		Long: `Write the committed offsets of all consumer groups to every broker, before you stop using
lockstep.

Each broker has every record at the same offset. The committed offsets are in lockstep's
catalog, and a broker only has those that it accepted itself. First stop the clients:
consumer groups with members are skipped and listed. After this command, stop the proxies
and connect the clients to a broker. Consumers continue at their offsets.

The brokers also get the retention of their topics back, which lockstep applies for them. A
node takes it again when it is restarted, or when ten minutes have passed and the cluster
was written to.

Open transactions are listed. No broker would ever end them, so before you stop the proxies
for good, use --end-transactions. It aborts them, waits until every broker has all markers,
and lets the brokers verify transactions again.

Any node accepts the command and forwards it to the others. You may repeat it. The cluster
continues to work.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.askAny(cmd, func(ctx context.Context, client *admin.Client, addr string) error {
				reports, err := client.Leave(ctx, addr, o)
				if err != nil {
					return err
				}
				return printLeave(cmd.OutOrStdout(), reports, o, f.output)
			})
		},
	}
	f.add(cmd)
	cmd.Flags().BoolVar(&o.EndTransactions, "end-transactions", false, "abort the open transactions, and wait until every broker has all markers")
	tokenFlag(cmd)
	return cmd
}

func printLeave(w io.Writer, reports map[int32]adopt.LeaveReport, o adopt.LeaveOrder, output string) error {
	if err := printResult(w, output, reports, tableLeave); err != nil {
		return err
	}
	for _, r := range reports {
		if r.Error != "" || len(r.Occupied) > 0 || o.EndTransactions && len(r.Transactions) > 0 {
			return errIncompleteLeave
		}
	}
	return nil
}

func tableLeave(w io.Writer, reports map[int32]adopt.LeaveReport) error {
	t := newTable(w, "BROKER OF\tGROUPS\tOFFSETS\tMISSING PARTITIONS")
	ids := slices.Sorted(maps.Keys(reports))
	for _, id := range ids {
		fmt.Fprintf(t, "node %d\t%d\t%d\t%d\n", id, reports[id].Groups, reports[id].Offsets, reports[id].Missing)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for _, id := range ids {
		r := reports[id]
		if r.Error != "" {
			fmt.Fprintf(w, "! node %d: %s\n", id, r.Error)
		}
		if len(r.Occupied) > 0 {
			fmt.Fprintf(w, "! node %d: consumer groups with members, stop their consumers: %s\n", id, strings.Join(r.Occupied, ", "))
		}
		if len(r.Transactions) > 0 {
			fmt.Fprintf(w, "! open transactions, stop their producers and use --end-transactions before you stop the nodes for good: %q\n", r.Transactions)
		}
	}
	return nil
}

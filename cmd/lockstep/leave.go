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

	"lockstep/internal/admin"
	"lockstep/internal/adopt"
	"lockstep/internal/ops/display"
)

// errIncompleteLeave ends leave with exit code 1. The output names the nodes and consumer groups.
var errIncompleteLeave = errors.New("some brokers are missing committed offsets, markers or settings: see above, then run the " +
	"command again; it does not change correct offsets")

const leaveHelp = `With --keep-this-broker, end the cluster for good, and let this machine's broker serve the clients.
Run the command as root, while all nodes are up. It checks the cluster and asks. It then lists the
clients, and waits until you have stopped them, also with --yes: a client that keeps running may
skip or repeat records. It closes every node, aborts the open transactions, and gives the broker the
last records, the committed offsets and the topics' configs. The nodes then stop, and never start
again. Last, the command takes Lockstep's lines out of the broker's file, and restarts the broker on
the clients' port. After a crash or a reboot, the same command continues.

If this machine's node cannot start, or the majority of the nodes is lost, stop the applications and
add --force. The command then needs neither the node nor its data_dir. The broker goes on with its
records, and with the offsets and configs that the node had kept on it, which are normally at most
10 s behind. The command says what may be missing, and refuses if it finds a node that still serves.

If systemd does not run the broker, add --nodes-only. Then stop the broker yourself, run the command
as root with --log-dir, and give the broker its listeners. With --log-dir, the command contacts no
node. It removes the fillers from the broker's files: placeholder batches for gaps in the offsets,
which the nodes hide from consumers. It also makes the broker's user the owner of the files that
the node created. See docs/operating/leave.md.`

// stillRuns warns that --end-transactions alone does not end the cluster.
const stillRuns = "the nodes still start at the next boot, and would take the clients' port and change their brokers: run " +
	"lockstep leave --keep-this-broker, or systemctl disable --now lockstep on every machine"

func leaveCommand() *cobra.Command {
	var f adminFlags
	var o adopt.LeaveRequest
	var keep keepFlags
	var dirs []string
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Return to a single broker",
		Long:  leaveHelp,
		Example: `  sudo lockstep leave --keep-this-broker
  sudo lockstep leave --keep-this-broker --force
  lockstep leave --keep-this-broker --nodes-only
  lockstep leave --log-dir /var/lib/kafka`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if keep.keep {
				return keep.run(cmd, &f)
			}
			if err := keep.checkUnused(cmd); err != nil {
				return err
			}
			if len(dirs) > 0 {
				return leaveLogDirs(cmd, dirs, f.output)
			}
			err := handBack(cmd, &f, o)
			if err == nil && o.EndTransactions {
				printWarnings(cmd, []string{stillRuns})
			}
			return err
		},
	}
	f.add(cmd)
	cmd.Flags().BoolVar(&o.EndTransactions, "end-transactions", false, "abort the open transactions, and wait until every broker has all markers")
	cmd.Flags().StringSliceVar(&dirs, "log-dir", nil, "log.dirs of a stopped Apache Kafka broker: remove its fillers, and make the "+
		"broker's user the owner of the node's files")
	cmd.MarkFlagsMutuallyExclusive("end-transactions", "log-dir")
	keep.add(cmd)
	return cmd
}

// handBack makes the nodes write the committed offsets and topic configs, which only the cluster stores, to their brokers.
func handBack(cmd *cobra.Command, f *adminFlags, o adopt.LeaveRequest) error {
	return f.askAny(cmd, func(ctx context.Context, client *admin.Client, addr string) error {
		var warnings []string
		if o.Backup { // for leave, the node of such a broker reports an error
			warnings = incompleteBrokers(ctx, client, addr)
		}

		reports, err := client.Leave(ctx, addr, o)
		if err != nil {
			return err
		}

		defer printWarnings(cmd, warnings)
		return printLeave(cmd.OutOrStdout(), reports, o, f.output)
	})
}

// incompleteBrokers warns of the brokers that lack records. The operator copies one broker, and any other will do,
// so this is no failure.
func incompleteBrokers(ctx context.Context, client *admin.Client, addr string) (warnings []string) {
	members, _, err := client.Members(ctx, addr)
	if err != nil {
		return []string{fmt.Sprintf("it is not known whether every broker has all records, so see lockstep status: %v", err)}
	}

	for _, m := range members {
		if m.Incomplete > 0 && !m.Witness {
			warnings = append(warnings, fmt.Sprintf("the broker of node %d has %d incomplete replicas: use another broker, or run lockstep status --wait 1h and then this command again", m.ID, m.Incomplete))
		}
	}
	return warnings
}

func printLeave(w io.Writer, reports map[int32]adopt.LeaveReport, o adopt.LeaveRequest, output string) error {
	table := func(w io.Writer, reports map[int32]adopt.LeaveReport) error { return tableLeave(w, reports, o.Backup) }
	if err := printResult(w, output, reports, table); err != nil {
		return err
	}
	for _, r := range reports {
		if r.Error != "" || len(r.Occupied)+len(r.Unsupported) > 0 || o.EndTransactions && len(r.Transactions)+len(r.Busy) > 0 {
			return errIncompleteLeave
		}
	}
	return nil
}

func tableLeave(w io.Writer, reports map[int32]adopt.LeaveReport, backup bool) error {
	t := display.NewTable(w, "BROKER OF\tGROUPS\tOFFSETS\tMISSING PARTITIONS")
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
			fmt.Fprintf(w, "! node %d: consumer groups with members, stop their consumers: %q\n", id, r.Occupied)
		}
		if len(r.Streams) > 0 && !backup {
			fmt.Fprintf(w, "node %d: %s\n", id, adopt.StreamsAdvice(r.Streams))
		}
		if len(r.Unsupported) > 0 {
			fmt.Fprintf(w, "! node %d: its broker does not support share groups or some group configs: upgrade it to Kafka 4.4 and run "+
				"kafka-features.sh upgrade, or delete those configs, such as errors.deadletterqueue.*; only if it has no share groups at all, "+
				"delete these too: %q\n", id, r.Unsupported)
		}
		if r.Again > 0 {
			fmt.Fprintf(w, "node %d: its broker will deliver up to %d records again that share groups have acknowledged\n", id, r.Again)
		}
		if len(r.Busy) > 0 {
			fmt.Fprintf(w, "! node %d: topics without their own settings, stop their producers: %s\n", id, strings.Join(r.Busy, ", "))
		}
		if r.WithFillers > 0 {
			fmt.Fprintf(w, "node %d: %d topics may have fillers: when its broker is stopped, run lockstep leave --log-dir DIR on "+
				"its machine\n", id, r.WithFillers)
		}
		if r.Loaded > 0 {
			fmt.Fprintf(w, "node %d: %d folders of its broker belong to the node's user: when the broker is stopped, run lockstep leave "+
				"--log-dir DIR on its machine as root\n", id, r.Loaded)
		}
		if len(r.Transactions) > 0 && !backup {
			fmt.Fprintf(w, "! open transactions, stop their producers and use --end-transactions before you stop the nodes "+
				"permanently: %q\n", r.Transactions)
		}
	}
	return nil
}

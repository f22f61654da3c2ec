package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path"
	"time"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
	"lockstep/internal/ops/display"
	"lockstep/internal/replica/saved"
)

const nodeWithSaved = "the node that has saved the records"

func savedCommand() *cobra.Command {
	var addr, output string
	cmd := &cobra.Command{
		Use:   "saved",
		Short: "List, produce or discard records that only one broker had",
		Long: `List the records that the node at --admin has saved.

Before a node rebuilds a topic, it saves any records that only its own broker has, such as records
that an application wrote directly to the broker. lockstep accept-loss likewise saves lost records
that are still in the Raft logs. Saved records stay in the node's data_dir, and lockstep status
counts them, until you produce or discard them.`,
		Example: `  lockstep saved --admin kafka-1.example:7501`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return askOne(cmd, addr, func(ctx context.Context, client *admin.Client) error {
				entries, err := client.Saved(ctx, addr)
				if err != nil {
					return err
				}
				return printResult(cmd.OutOrStdout(), output, entries, printSaved)
			})
		},
	}
	connectToOne(cmd, &addr, nodeWithSaved)
	outputFlag(cmd, &output)
	cmd.AddCommand(savedProduceCommand(), savedDiscardCommand())
	return cmd
}

func printSaved(w io.Writer, entries []saved.Entry) error {
	if len(entries) == 0 {
		_, err := fmt.Fprintln(w, "this node has no saved records")
		return err
	}

	t := display.NewTable(w, "PARTITION\tRECORDS\tPRODUCED\tBYTES\tSAVED\tFOLDER IN DATA_DIR")
	for _, e := range entries {
		fmt.Fprintf(t, "%s/%d\t%d\t%d\t%d\t%s\t%s\n", e.Topic, e.Partition, e.Records, e.Produced, e.Bytes,
			e.Saved.UTC().Format(time.RFC3339), path.Join(saved.Folder, e.ID))
	}
	return t.Flush()
}

func savedProduceCommand() *cobra.Command {
	var addr, to string
	var overwrite bool
	cmd := &cobra.Command{
		Use:   "produce TOPIC",
		Short: "Append a topic's saved records to the cluster",
		Long: `Append a topic's saved records to their partitions, and then delete their files.

The records keep their order, keys, values, headers and timestamps, and get new offsets at the end
of each partition. Transactional records are produced only if their transaction was committed.

In a compacted topic, saved records would overwrite newer values of their keys, and bring deleted
keys back. For this reason the command refuses a topic that is or was compacted. Use --to to
produce the records to a topic without compaction, and copy the ones you need from that topic. If
you know that the saved values are correct, use --overwrite.

If the command is interrupted, run it again. A retry within a day produces no duplicates.`,
		Example: `  lockstep saved produce orders
  lockstep saved produce orders --to orders-late`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return askOne(cmd, addr, func(ctx context.Context, client *admin.Client) error {
				r, err := client.ProduceSaved(ctx, addr, args[0], to, overwrite)
				if err != nil {
					return err
				}

				if r.Uncommitted > 0 {
					printWarnings(cmd, []string{fmt.Sprintf("%d records stay saved, because their transactions were never committed: "+
						"lockstep saved discard %s deletes them", r.Uncommitted, args[0])})
				}
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "produced %d records to topic %s\n", r.Records, cmp.Or(to, args[0]))
				return err
			})
		},
	}
	connectToOne(cmd, &addr, nodeWithSaved)
	cmd.Flags().StringVar(&to, "to", "", "produce the records to this existing topic instead")
	cmd.Flags().BoolVar(&overwrite, "overwrite", false, "allow a compacted topic, in which the records overwrite newer values and "+
		"tombstones of their keys")
	return cmd
}

func savedDiscardCommand() *cobra.Command {
	var addr string
	cmd := &cobra.Command{
		Use:     "discard TOPIC",
		Short:   "Delete a topic's saved records",
		Long:    `Delete a topic's saved records. No broker and no backup has them, so this cannot be undone.`,
		Example: `  lockstep saved discard orders`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return askOne(cmd, addr, func(ctx context.Context, client *admin.Client) error {
				r, err := client.DiscardSaved(ctx, addr, args[0])
				if err != nil {
					return err
				}
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "discarded %d records of topic %s\n", r.Records, args[0])
				return err
			})
		},
	}
	connectToOne(cmd, &addr, nodeWithSaved)
	return cmd
}

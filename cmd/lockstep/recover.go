package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/node"
	"lockstep/internal/ops/display"
	"lockstep/internal/replica/offsetgap"
)

// recoveryRisks is shown before a recovery begins, and in place of one that the operator has not accepted.
const recoveryRisks = `A recovery cannot be undone, and loses everything that had not reached this node: acknowledged
records, committed offsets, and changes of topics, ACLs and users.

Transactions from the last moments before the loss may be torn: committed in some partitions
and aborted in others, or committed without the offsets that they had consumed.

A restore from the backup is the better choice if your applications need whole transactions,
if this node was stopped or cut off before the backup's last point (see lockstep backup list),
or if its broker is missing partitions. docs/operating/lost-majority.md compares the two.`

// errNotAccepted is returned without --accept-data-loss.
var errNotAccepted = errors.New("nothing was changed: to accept these risks, add --accept-data-loss")

func recoverCommand() *cobra.Command {
	var output string
	var sets []string
	var accepted bool
	var gaps gapFlags
	cmd := &cobra.Command{
		Use:   "recover --accept-data-loss",
		Short: "Turn one stopped node into a cluster, after the majority is permanently lost",
		Long: `Turn this node into a cluster of its own, after the majority is permanently lost.

Use it only if the disks of most nodes are lost. If a majority can still be started, start
it instead. The command first asks the other nodes, and refuses if a majority responds.
It cannot see a majority that is cut off, so confirm yourself that those machines are down.

Choose the node with the longest Raft logs. The metric lockstep_raft_last_index shows the last
index of each log. Entries on this node that were never acknowledged become part of the log.

` + recoveryRisks + `

Effect: in every Raft group this node becomes the only member, and the cluster gets a new recovery
number. Everything that is written later carries this number and cannot be confused with the old
cluster. If old nodes return, they are refused and shut down. Keep their data, which may have the
lost records, and add them again with new disks. If a majority of the old nodes is still running,
it refuses this node and keeps serving, and you have a split brain.

New records never get the offsets of lost ones, because a consumer may have read those already.
Every partition therefore continues after a gap, which covers what its producers can have written
since this node's last Raft entry. The gap is written together with the partition's next record.
Without --accept-data-loss, the command only shows the gaps and the first new offsets.

The node must be stopped. Start it afterwards with the same configuration, and restart all
producers.`,
		Example: `  lockstep recover
  lockstep recover --accept-data-loss`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := loadConfig(cmd, sets)
			if err != nil {
				return err
			}
			options, err := gaps.options(cmd)
			if err != nil {
				return err
			}

			fmt.Fprintf(cmd.ErrOrStderr(), "%s\n\n", recoveryRisks)
			if !accepted {
				showRecoveryPlan(cmd, cfg, options, output)
				return errNotAccepted
			}
			return failed(recoverNode(cfg, options, output, cmd.OutOrStdout()))
		},
	}
	configFlag(cmd, ownFileUsage)
	cmd.Flags().StringArrayVar(&sets, "set", nil, "override a setting (may be repeated)")
	cmd.Flags().BoolVar(&accepted, "accept-data-loss", false, "continue although acknowledged records may be lost")
	gaps.register(cmd)
	outputFlag(cmd, &output)
	return cmd
}

// showRecoveryPlan prints the gaps that a recovery would leave, or why it would be refused.
func showRecoveryPlan(cmd *cobra.Command, cfg configs.Config, options node.RecoverOptions, output string) {
	confirm := options.Confirm
	options.Confirm = func(plan offsetgap.Plan) (err error) {
		if output == outputJSON {
			err = json.NewEncoder(cmd.OutOrStdout()).Encode(node.Recovered{Gaps: plan})
		} else {
			err = printGaps(cmd.OutOrStdout(), plan)
		}
		if err == nil && confirm != nil {
			err = confirm(plan)
		}
		return cmp.Or(err, errNotAccepted)
	}
	if _, err := recoverAsOwner(cfg, options); !errors.Is(err, errNotAccepted) {
		fmt.Fprintf(cmd.ErrOrStderr(), "A recovery would be refused now: %v\n\n", err)
	}
}

// recoverAsOwner runs a recovery, and leaves the files of data_dir to the node's user.
func recoverAsOwner(cfg configs.Config, options node.RecoverOptions) (*node.Recovered, error) {
	r, err := node.Recover(nil, cfg, version, newLogger(cfg.Log, os.Stderr), options)

	// Also after a refusal, because opening the logs may have made files.
	if os.Geteuid() == 0 {
		if ownerErr := returnToOwner(cfg.DataDir); ownerErr != nil && err == nil {
			err = fmt.Errorf("the node is recovered; give all files in %s to its user before you start it: %w", cfg.DataDir, ownerErr)
		}
	}
	return r, err
}

func recoverNode(cfg configs.Config, options node.RecoverOptions, output string, w io.Writer) error {
	r, err := recoverAsOwner(cfg, options)
	if err != nil {
		return err
	}
	if output == outputJSON {
		return json.NewEncoder(w).Encode(r)
	}
	fmt.Fprintf(w, "node %d is a cluster of its own now, recovery number %d; start it again\n\n", cfg.Node.ID, r.Number)
	t := display.NewTable(w, "GROUP\tLAST INDEX\tLAST TERM\tSNAPSHOT\tVOTERS BEFORE")
	for _, g := range r.Groups {
		fmt.Fprintf(t, "%d\t%d\t%d\t%d\t%d\n", g.Group, g.LastIndex, g.LastTerm, g.SnapshotIndex, g.Servers)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	fmt.Fprintln(w)
	return printGaps(w, r.Gaps)
}

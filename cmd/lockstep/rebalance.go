package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
	"lockstep/internal/cluster/controller"
	"lockstep/internal/ops/display"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/watch"
)

const placementAskEvery = 500 * time.Millisecond

func rebalanceCommand() *cobra.Command {
	var f adminFlags
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "rebalance",
		Short: "Place each Raft group on replication.factor nodes, and spread the Raft groups over all nodes",
		Long: `Place each Raft group, with its partitions, on replication.factor nodes, and spread the Raft
groups over all nodes. If the nodes are in several racks (node.rack), the replicas of a Raft group
are placed in different racks. The catalog's Raft group stays on every node.

Raft groups move one at a time. The new node copies the group's partitions, slowing down if
produce latency rises, and gets its vote once it has caught up. Only then does the old node leave
the group. The old node's broker keeps its copy of the data.

If you interrupt the command, the current move still finishes. Run the command again to move the
remaining groups. If the cluster has only replication.factor nodes, nothing moves, but nodes that
you add later get no Raft group until the next rebalance.`,
		Example: `  lockstep rebalance --dry-run`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.askAny(cmd, func(ctx context.Context, client *admin.Client, addr string) error {
				r, raw, err := client.Placement(ctx, addr)
				if err := cmp.Or(err, controller.RefusePlacement(r.Witness)); err != nil {
					return err
				}
				if f.output == outputJSON {
					_, err = cmd.OutOrStdout().Write(raw)
				} else {
					err = printPlacement(cmd.OutOrStdout(), &r)
				}
				if err != nil || dryRun {
					return err
				}
				return rebalance(ctx, client, addr, cmd.ErrOrStderr())
			})
		},
	}
	f.add(cmd)
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "only show which Raft groups would move")
	return cmd
}

func printPlacement(w io.Writer, r *controller.PlacementReport) error {
	t := display.NewTable(w, "GROUP\tNODES\tTHEN\tCOPIES")
	for i := range r.Groups {
		g := &r.Groups[i]
		then := "the same"
		if g.Again || g.Moving {
			then = display.IDList(g.Target)
		}
		var copies []int32
		for _, id := range g.Target {
			if !slices.Contains(g.Votes, id) {
				copies = append(copies, id)
			}
		}
		fmt.Fprintf(t, "%d\t%s\t%s\t%s\n", g.Group, display.Dash(display.IDList(g.Votes)), then, display.Dash(display.IDList(copies)))
	}
	return t.Flush()
}

// rebalance moves one Raft group after the other, and waits for each.
func rebalance(ctx context.Context, client *admin.Client, addr string, w io.Writer) error {
	bar := progress.Start(w, "rebalance")
	defer bar.Done()
	var last error
	for range watch.Polls(ctx, placementAskEvery) {
		r, _, err := client.Placement(ctx, addr)
		if err != nil {
			last = err // retry: the node may be restarting
			bar.Set(0, 0, err.Error())
		} else if len(r.Groups) == 0 {
			return errors.New("there is only the catalog's Raft group, which stays on every node: raft.groups is 1, fixed when the cluster was first started")
		} else if done, status, err := moveNext(ctx, client, addr, &r); err != nil {
			if last == nil || last.Error() != err.Error() {
				bar.Printf("waits: %v", err)
			}
			last = err
		} else if status == "" {
			return nil
		} else {
			bar.Set(done, int64(len(r.Groups)), status)
		}
	}
	return errors.Join(context.Cause(ctx), last)
}

// moveNext requests the move of the next Raft group, unless one is moving. done is how many are in place. status
// says what the rebalance waits for, "" if all are in place.
func moveNext(ctx context.Context, client *admin.Client, addr string, r *controller.PlacementReport) (done int64, status string, err error) {
	var next *controller.GroupPlacement
	for i := range r.Groups {
		g := &r.Groups[i]
		switch {
		case g.Moving:
			status = fmt.Sprintf("Raft group %d is moving to nodes %s: nodes %s vote, %s copy", g.Group, display.IDList(g.Placed), display.Dash(display.IDList(g.Votes)), display.Dash(display.IDList(g.Learns)))
		case !g.Again:
			done++
		case next == nil:
			next = g
		}
	}
	if status != "" || next == nil {
		return done, status, nil
	}
	status = fmt.Sprintf("Raft group %d is assigned to nodes %s", next.Group, display.IDList(next.Target))
	return done, status, client.PlaceGroup(ctx, addr, next.Group, next.Target, next.Since)
}

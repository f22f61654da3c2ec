package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/controller"
	"lockstep/internal/cluster/logrescue"
	"lockstep/internal/ops/display"
	"lockstep/internal/sys/advice"
)

func acceptLossCommand() *cobra.Command {
	var addr string
	var discard bool
	cmd := &cobra.Command{
		Use:   "accept-loss [TOPIC/PARTITION:FIRST-LAST]...",
		Short: "Accept the loss of records that no broker has, and serve their partitions again",
		Long: `Accept the loss of records that no broker has, and serve the rest of their partitions again.

Without arguments, the command changes nothing. It lists the partitions that have no complete
replica on a running node, the offsets that would be lost, and the command that accepts the loss.
The printed command is refused if the lost offsets have changed in the meantime, or if another
broker has more records than the broker of the node at --admin.

The lost offsets stay empty: consumers skip them, and they are never reused. A replica that was
being copied is served at once. A quarantined replica is served after another broker has copied
its intact part, so replace the lost node next. The new broker also gets the records that are
still in the Raft logs, so you may lose fewer than listed.

If a running node still has some of the lost records in its Raft log, they are first saved in the
data_dir of the node at --admin. lockstep saved produce appends them to their partitions.

This cannot be undone. If the node with the complete replica can return, start it instead. If only
its data_dir is lost, its broker still has the records, and a new cluster can adopt them. If the
node returns after you have accepted the loss, its replica is not served until lockstep rebuild
has deleted the records at the lost offsets.

If a broker was started without its data files, restart it with them, and its records are served
again. A backup may also have the records: lockstep restore --topic TOPIC --as NAME restores them
into a separate topic.`,
		Example: `  lockstep accept-loss --admin kafka-2.example:7501
  lockstep accept-loss --admin kafka-2.example:7501 orders/0:1200-1299`,
		RunE: func(cmd *cobra.Command, args []string) error {
			losses := make([]namedLoss, len(args))
			for i, arg := range args {
				var err error
				if losses[i], err = parseLoss(arg); err != nil {
					return err
				}
			}
			return askOne(cmd, addr, func(ctx context.Context, client *admin.Client) error {
				if !discard {
					if err := saveLosses(ctx, client, addr, losses, cmd); err != nil {
						return err
					}
				}
				return acceptLosses(ctx, client, addr, losses, cmd.OutOrStdout())
			})
		},
	}
	connectToOne(cmd, &addr, "the node whose broker has the remaining records")
	cmd.Flags().BoolVar(&discard, "discard", false, "do not save the lost records that are still in the Raft logs")
	return cmd
}

// namedLoss is the offsets [from, to) of a partition.
type namedLoss struct {
	topic     string
	partition int32
	from, to  int64
}

func (l namedLoss) offsets() string {
	if l.from == l.to {
		return "none"
	}
	return fmt.Sprintf("%d-%d", l.from, l.to-1)
}

func (l namedLoss) String() string { return fmt.Sprintf("%s/%d:%s", l.topic, l.partition, l.offsets()) }

// The pattern bounds the digits, so that the numbers fit their types.
var lossPattern = regexp.MustCompile(`^([^/]+)/(\d{1,9}):(?:none|(\d{1,18})-(\d{1,18}))$`)

func parseLoss(arg string) (namedLoss, error) {
	m := lossPattern.FindStringSubmatch(arg)
	if m == nil {
		return namedLoss{}, fmt.Errorf("%q is not TOPIC/PARTITION:FIRST-LAST: run lockstep accept-loss without arguments, which prints them", arg)
	}
	number := func(s string) int64 { n, _ := strconv.ParseInt(s, 10, 64); return n }
	l := namedLoss{topic: m[1], partition: int32(number(m[2]))}
	if m[3] == "" {
		return l, nil
	}
	l.from = number(m[3])
	l.to = number(m[4]) + 1
	if l.to <= l.from {
		return namedLoss{}, fmt.Errorf("%q: the last offset is below the first", arg)
	}
	return l, nil
}

func saveLosses(ctx context.Context, client *admin.Client, addr string, losses []namedLoss, cmd *cobra.Command) error {
	var named []controller.NamedLoss
	for _, l := range losses {
		named = append(named, controller.NamedLoss{Topic: l.topic, Partition: l.partition, From: l.from, To: l.to})
	}

	report, err := client.SaveLosses(ctx, addr, named)
	if err != nil {
		return err
	}

	printRescued(cmd, report)
	return nil
}

func printRescued(cmd *cobra.Command, report logrescue.Report) {
	for _, e := range report.Saved {
		fmt.Fprintf(cmd.OutOrStdout(), "saved: %d records of %s/%d from a Raft log; when the partition is served, "+
			"lockstep saved produce %[2]s at this node appends them\n", e.Records, e.Topic, e.Partition)
	}
	printWarnings(cmd, report.Warnings)
}

func acceptLosses(ctx context.Context, client *admin.Client, addr string, losses []namedLoss, w io.Writer) error {
	if len(losses) == 0 {
		all, err := client.LastReplicas(ctx, addr)
		if err != nil {
			return err
		}
		return printLastReplicas(w, addr, all)
	}
	for _, l := range losses {
		if err := client.AcceptLoss(ctx, addr, l.topic, l.partition, l.from, l.to); err != nil {
			return err
		}
		fmt.Fprintf(w, "accepted: %s/%d loses offsets %s\n", l.topic, l.partition, l.offsets())
	}
	_, err := fmt.Fprintln(w, "next: if a node is lost, run lockstep members replace for it; lockstep status --wait 1h shows the progress")
	return err
}

func printLastReplicas(w io.Writer, addr string, all []announce.LastReplica) error {
	if len(all) == 0 {
		_, err := fmt.Fprintln(w, "this node knows of no partition without a complete replica; if lockstep status reports one on this "+
			"node, the replica is still being read: try again")
		return err
	}
	slices.SortFunc(all, func(a, b announce.LastReplica) int { return cmp.Or(cmp.Compare(a.Topic, b.Topic), a.TP.Compare(b.TP)) })
	table := display.NewTable(w, "PARTITION\tLOST OFFSETS\tACKNOWLEDGED\tTHE REST IS SERVED\tACCEPTED")
	var open, obstacles []string
	for _, r := range all {
		l := namedLoss{r.Topic, r.TP.Partition, r.From, r.To}
		acknowledged := "maybe"
		served := "at once"
		accepted := "yes"
		if r.Unacknowledged || r.From == r.To {
			acknowledged = "no"
		}
		if r.NeedsBroker {
			served = "when another broker has copied it"
		}
		switch {
		case r.NeedsRebuild:
			served = "after lockstep rebuild"
			accepted = "no"
			obstacles = append(obstacles, "the cluster has no other broker: "+advice.Readopt(r.Topic))
		case r.Accepted:
		case r.Obstacle != "":
			accepted = "no"
			obstacles = append(obstacles, r.Obstacle)
		default:
			accepted = "no"
			open = append(open, l.String())
		}
		fmt.Fprintf(table, "%s/%d\t%s\t%s\t%s\t%s\n", l.topic, l.partition, l.offsets(), acknowledged, served, accepted)
	}
	if err := table.Flush(); err != nil {
		return err
	}

	for _, why := range slices.Compact(obstacles) {
		fmt.Fprintf(w, "  ! %s\n", why)
	}
	if len(open) == 0 {
		return nil
	}

	_, err := fmt.Fprintf(w, "\nIf a broker was started without its files, restart it with them, and its records are served again.\nA "+
		"backup may have the records too: lockstep restore --topic TOPIC --as NAME restores them into a separate topic.\nNothing was "+
		"changed. To accept the permanent loss of these offsets:\n  lockstep accept-loss --admin %s -- %s\n", addr, strings.Join(open, " "))
	return err
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/ops/roster"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/stall"
)

// membersSet has the flags of lockstep members set.
type membersSet struct {
	adminFlags
	witness                                   int32
	wait                                      time.Duration
	remove, onlyRemove, noWait, noNew, dryRun bool
	keepMembers, yes                          bool
}

func membersSetCommand() *cobra.Command {
	var f membersSet
	cmd := &cobra.Command{
		Use:   "set [LIST]",
		Short: "Add and remove nodes until the membership matches a list",
		Long: `Add and remove nodes until the membership matches a list. Write the list as ID=HOST:PORT,... with
the nodes' internode ports. The default is raft.peers of this machine's node, which applies only
to that node's cluster. If you repeat the command, it resumes where it stopped.

The command adds one node at a time, and waits until the node has all data. It also waits for
nodes that do not respond yet. To a single-node cluster it adds two nodes at once, which get their
votes together. Then, with --remove, it removes the nodes that are not listed, and waits until
they are gone. The exit code is 0 when all changes are complete, and 1 if --wait expires first.`,
		Example: `  lockstep members set --wait 24h
  lockstep members set 1=kafka-1:7400,2=kafka-2:7400,3=small:7400 --witness 3 --remove`,
		RunE: func(cmd *cobra.Command, args []string) error {
			goal, err := f.goal(cmd, args)
			if err != nil {
				return err
			}
			return f.withClient(cmd, func(ctx context.Context, client *admin.Client) error {
				if err := f.confirmRemovals(ctx, cmd, client, goal); err != nil {
					return err
				}

				withTimeout := stall.WithTimeout
				if cmd.Flags().Changed("wait") {
					withTimeout = context.WithTimeout
				}

				ctx, cancel := withTimeout(ctx, f.wait)
				defer cancel()
				if f.dryRun {
					return f.printRequests(ctx, cmd, client, goal)
				}
				return f.run(ctx, cmd, client, goal)
			})
		},
	}
	f.add(cmd)
	cmd.Flags().Int32Var(&f.witness, "witness", 0, "id of the node in the list that is the witness")
	cmd.Flags().DurationVar(&f.wait, "wait", 10*time.Minute, "give up after this time; by default, the timeout restarts whenever "+
		"there is progress")
	cmd.Flags().BoolVar(&f.remove, "remove", false, "permanently remove the nodes that are not in the list")
	cmd.Flags().BoolVar(&f.onlyRemove, "only-remove", false, "remove nodes as --remove does, but add none")
	cmd.Flags().BoolVar(&f.noWait, "no-wait", false, "admit all new nodes, and do not wait for them to join")
	cmd.Flags().BoolVar(&f.noNew, "no-new", false, "fail, and change nothing, if a node of the list is not in the cluster")
	cmd.Flags().BoolVar(&f.keepMembers, "keep-members", false, "fail, and change nothing, if a member or a joining node is missing "+
		"from the list")
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "only print the changes")
	yesFlag(cmd, &f.yes)
	cmd.MarkFlagsMutuallyExclusive("no-wait", "remove")
	cmd.MarkFlagsMutuallyExclusive("no-wait", "only-remove")
	return cmd
}

func (f *membersSet) goal(cmd *cobra.Command, args []string) (roster.Goal, error) {
	goal := roster.Goal{Add: !f.onlyRemove, Remove: f.remove || f.onlyRemove, NoWait: f.noWait, NoNew: f.noNew, KeepMembers: f.keepMembers}
	if f.wait <= 0 || f.wait > maxStatusWait {
		return goal, fmt.Errorf("--wait %s: must be above 0 and at most %s", f.wait, maxStatusWait)
	}
	if len(args) == 0 && goal.Remove {
		return goal, errors.New("to remove nodes, write the list: raft.peers may not include nodes that were added later")
	}
	peers, clusterID, err := listedPeers(cmd, args)
	if err != nil {
		return goal, err
	}
	goal.ClusterID = clusterID
	for _, p := range peers {
		if err := checkHostPort(p.Address); err != nil || p.ID < 1 {
			return goal, fmt.Errorf("%q: write an id from 1 up and the node's raft.advertise, such as 2=kafka-2.example:7400", p)
		}
		if slices.ContainsFunc(goal.Nodes, func(n roster.Node) bool { return n.ID == p.ID || n.Address == p.Address }) {
			return goal, fmt.Errorf("%q: another node of the list has this id or this address", p)
		}
		goal.Nodes = append(goal.Nodes, roster.Node{ID: p.ID, Address: p.Address, Witness: p.ID == f.witness})
	}
	switch {
	case len(peers) == 0:
		return goal, errors.New("the list is empty, or this machine has no node: write it as 1=kafka-1.example:7400,2=kafka-2.example:7400")
	case f.witness != 0 && !slices.ContainsFunc(goal.Nodes, func(n roster.Node) bool { return n.Witness }):
		return goal, fmt.Errorf("--witness %d: no node of the list has this id", f.witness)
	}
	return goal, nil
}

// listedPeers reads a list with commas or spaces. Without one it returns raft.peers, and the
// cluster that they belong to.
func listedPeers(cmd *cobra.Command, args []string) (peers []configs.Peer, clusterID string, _ error) {
	if len(args) == 0 {
		cfg, err := ownConfig(cmd)
		if err == nil && len(cfg.Raft.Peers) > 0 && cfg.Cluster.ID == "" {
			err = errors.New("this machine's configuration has no cluster.id, so its raft.peers may belong to another cluster: write the list")
		}
		return cfg.Raft.Peers, cfg.Cluster.ID, err
	}
	for entry := range strings.FieldsSeq(strings.ReplaceAll(strings.Join(args, " "), ",", " ")) {
		p, err := configs.ParsePeer(entry)
		if err != nil {
			return nil, "", err
		}
		peers = append(peers, p)
	}
	return peers, "", nil
}

// confirmRemovals names the planned work of the nodes that the goal removes.
func (f *membersSet) confirmRemovals(ctx context.Context, cmd *cobra.Command, client *admin.Client, goal roster.Goal) error {
	if !goal.Remove {
		return nil
	}

	asking, cancel := context.WithTimeout(ctx, f.wait)
	defer cancel()
	_, members, _ := goal.Members(asking, client, f.addrs) // the run waits for a response, and reports errors

	var work []string
	for _, m := range goal.Unlisted(members) {
		work = append(work, cancelledBy(admin.MemberChange{Action: admin.MemberRemove, Node: m.ID}, members)...)
	}
	return confirmCancel(ctx, cmd, f.yes || f.dryRun, work)
}

func (f *membersSet) printRequests(ctx context.Context, cmd *cobra.Command, client *admin.Client, goal roster.Goal) error {
	_, members, err := goal.Members(ctx, client, f.addrs)
	if err != nil {
		return err
	}
	steps, err := goal.Steps(members)
	if err != nil {
		return err
	}
	lines := []string{}
	for _, o := range steps {
		lines = append(lines, o.String())
	}
	return printResult(cmd.OutOrStdout(), f.output, lines, printChanges)
}

func printChanges(w io.Writer, lines []string) error {
	_, err := fmt.Fprintln(w, cmp.Or(strings.Join(lines, "\n"), "nothing to change"))
	return err
}

func (f *membersSet) run(ctx context.Context, cmd *cobra.Command, client *admin.Client, goal roster.Goal) error {
	bar := progress.Start(cmd.ErrOrStderr(), "members")
	defer bar.Done()
	members, err := roster.Run(ctx, client, roster.Config{Goal: goal, Addrs: f.addrs, Every: statusAskEvery,
		Waiting: func(what string, percent int) { bar.SetPercent(int64(percent), what) },
		Accepted: func(step roster.Step, warnings []string) {
			bar.Printf("accepted: %s", step)
			for _, w := range warnings {
				bar.Printf("warning: %s", w)
			}
		}})
	bar.Done()
	if err != nil && members != nil {
		return errors.Join(err, printResult(cmd.OutOrStdout(), f.output, members, printMembers))
	}
	if err != nil {
		return err
	}
	for _, m := range goal.Unlisted(members) {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: node %d is not in the list, and stays: --remove removes it\n", m.ID)
	}
	return printResult(cmd.OutOrStdout(), f.output, members, printMembers)
}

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

	"lockstep/internal/admin"
	"lockstep/internal/backup/restore"
	"lockstep/internal/ops/display"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/watch"
)

const (
	restorePollEvery = 100 * time.Millisecond
	// restorePatience is how long the command waits for a node that is down or makes no progress.
	restorePatience = 5 * time.Minute
)

// restoreFlags are a restore request as it is typed.
type restoreFlags struct {
	adminFlags
	request                  restore.Request
	at, lostAt               string
	skipOffsets              int64
	topics, configs          []string
	all, cancel, yes, dryRun bool
}

func restoreCommand() *cobra.Command {
	var f restoreFlags
	cmd := &cobra.Command{
		Use:   "restore [TOPIC...]",
		Short: "Restore topics from the backup, or restore everything into a new cluster",
		Long: `Restore topics from the backup, or restore everything into a new cluster.

A restored topic has the records that a read_committed consumer could read at the restore point,
at the same offsets. Its configs and the committed offsets of its consumer groups are restored
too. --all also restores the ACLs, quotas and SCRAM users that the cluster does not have. No record
is overwritten. Clients see each topic as soon as it is complete.

A topic may be in use. If clients have created it again after its deletion, its new records follow
the restored ones. If retention or DeleteRecords has removed records, they come back in front of
the others. Its clients wait meanwhile, and no group that has committed offsets skips a record.
The plan says which records get new offsets, and what may be read twice.

New records get offsets above all that a topic of the same name has used, so that no consumer
skips a new record. The offsets in between stay unused, and the plan shows the first new offsets.

The command prints its plan and asks for confirmation. It refuses a plan that does not fit on
every broker's disk, or that brings protected topics into a cluster without an authorizer. The
restore runs on the node that the command contacts. It continues if the command exits, and resumes
if the node restarts.`,
		Example: `  lockstep restore orders payments
  lockstep restore --topic orders --at 2026-12-27T09:30:00Z --as orders-0930
  lockstep restore --all`,
		Args: cobra.ArbitraryArgs,
		PreRunE: func(cmd *cobra.Command, topics []string) (err error) {
			for _, topic := range topics {
				err = errors.Join(err, cmd.Flags().Set("topic", topic))
			}
			return err
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("skip-offsets") {
				f.request.SkipOffsets = &f.skipOffsets
			}
			if err := f.read(time.Now()); err != nil {
				return err
			}
			return f.withNode(cmd, func(ctx context.Context, client *admin.Client, addr string) error {
				return f.run(ctx, cmd, client, addr)
			})
		},
	}
	f.add(cmd)
	f.addRestoreFlags(cmd)
	return cmd
}

func (f *restoreFlags) addRestoreFlags(cmd *cobra.Command) {
	set := cmd.Flags()
	o := &f.request
	set.StringArrayVar(&f.topics, "topic", nil, "a topic to restore, which may be deleted or in use; may be repeated")
	set.BoolVar(&f.all, "all", false, "restore all topics and access rules; the cluster must have no topics except those restored "+
		"from the same point")
	set.BoolVar(&f.cancel, "cancel", false, "cancel an unfinished restore, and remove what it has written to the node's broker")
	set.StringVar(&f.at, "at", "", "use the last restore point up to this time, such as 2026-12-27T09:30:00Z, or 90m for 90 minutes "+
		"ago; default: the newest point, or the last one before a topic in use lost records")
	set.StringVar(&o.As, "as", "", "restore the topic under this name, without its ACLs")
	set.StringVar(&o.Cluster, "cluster", "", "id of the cluster whose backup to read, if the store holds several clusters")
	set.StringVar(&o.Branch, "branch", "", "which history to restore from, if the backup has several; lockstep backup list shows them")
	set.BoolVar(&o.AcceptGaps, "accept-gaps", false, "restore what remains if objects are lost or damaged; planning then reads all "+
		"objects, and lists the gaps")
	set.BoolVar(&o.Compact, "compact", false, "restore only the last record of each key in compacted topics; planning then reads all "+
		"their records")
	set.StringArrayVar(&f.configs, "topic-config", nil, "override a topic config, such as retention.ms=-1; may be repeated")
	set.Int64Var(&f.skipOffsets, "skip-offsets", 0, "leave exactly this many offsets unused at the end of each partition; default: "+
		"enough that no consumer skips a new record")
	set.StringVar(&f.lostAt, "lost-at", "", "a time after which the lost cluster certainly took no records, written as for --at; it "+
		"shortens the gap in the offsets; default: now")
	set.BoolVar(&o.AcceptOpenTopics, "accept-open-topics", false, "restore topics although they lose the protection of their ACLs, as "+
		"in a drill without an authorizer")
	set.BoolVar(&o.WithoutUsers, "without-users", false, "with --all: leave out the SCRAM users, which need the old scram.key_file")
	set.BoolVar(&o.Incomplete, "incomplete", false, "with --all: accept an incomplete restore point, and skip the topics that are "+
		"missing from it")
	yesFlag(cmd, &f.yes)
	set.BoolVar(&f.dryRun, "dry-run", false, "only print the plan")
	cmd.MarkFlagsMutuallyExclusive("topic", "all", "cancel")
	cmd.MarkFlagsMutuallyExclusive("dry-run", "cancel")
}

func (f *restoreFlags) read(now time.Time) (err error) {
	switch {
	case len(f.topics) == 0 && !f.all && !f.cancel:
		return errors.New("name a topic with --topic, or pass --all")
	case slices.Contains(f.topics, ""):
		return errors.New("the topic's name is empty")
	case len(f.topics) > 1 && f.request.As != "":
		return errors.New("--as takes one topic")
	}
	if f.request.At, err = parseMoment(f.at, now); err != nil {
		return fmt.Errorf("--at %w", err)
	}
	if f.request.LostAt, err = parseMoment(f.lostAt, now); err != nil {
		return fmt.Errorf("--lost-at %w", err)
	}
	f.request.Config = make(map[string]string)
	for _, c := range f.configs {
		name, value, ok := strings.Cut(c, "=")
		if !ok {
			return fmt.Errorf("--topic-config %q: write name=value", c)
		}
		f.request.Config[strings.TrimSpace(name)] = value
	}
	for _, request := range f.requests() {
		if err := request.Check(); err != nil {
			return err
		}
	}
	return nil
}

// requests returns one request for each topic, or one for all. Each topic has its own restore point.
func (f *restoreFlags) requests() (all []restore.Request) {
	for i, topic := range f.topics {
		if slices.Index(f.topics, topic) == i {
			request := f.request
			request.Topic = topic
			all = append(all, request)
		}
	}
	if all == nil {
		return []restore.Request{f.request}
	}
	return all
}

// parseMoment reads a time without a zone as local time. The plan shows how it was read.
func parseMoment(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if ago, err := time.ParseDuration(strings.TrimSpace(strings.TrimSuffix(text, "ago"))); err == nil {
		return now.Add(-ago.Abs()), nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04"} {
		if t, err := time.ParseInLocation(layout, strings.Replace(strings.TrimSpace(text), " ", "T", 1), now.Location()); err == nil && t.Unix() > 0 {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("%q is not a valid time: write 2026-12-27T09:30:00Z, \"2026-12-27 09:30\" for local time, or "+
		"90m for 90 minutes ago", text)
}

func (f *restoreFlags) run(ctx context.Context, cmd *cobra.Command, client *admin.Client, addr string) error {
	if f.cancel {
		return f.cancelRestore(ctx, cmd, client, addr)
	}
	plans, err := f.showPlans(ctx, cmd, client, addr)
	if err != nil || f.dryRun || len(plans) == 0 {
		return err
	}
	if !f.yes && !confirmed(ctx, cmd, "Restore?") {
		return errors.New("nothing was restored: answer yes, or pass --yes")
	}

	for i, plan := range plans {
		if err := f.execute(ctx, cmd, client, addr, plan); err != nil && i+1 < len(plans) {
			return fmt.Errorf("%w; %d more topics were not begun: run the same command again for them", err, len(plans)-i-1)
		} else if err != nil {
			return err
		}
	}

	switch {
	case f.output == outputJSON:
	case len(plans[0].Topics) == 0:
		_, err = fmt.Fprintln(cmd.OutOrStdout(), "restored the access rules above, and no topic")
	default:
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "restored; the broker of node %d has the records, and clients can read them\n"+
			"next: if the cluster has more brokers, lockstep status --wait 1h returns when they have their copies\n", plans[0].Node)
	}
	return err
}

// showPlans prints the plan of each request, and returns those that have something to do. It fails if one of them is refused.
func (f *restoreFlags) showPlans(ctx context.Context, cmd *cobra.Command, client *admin.Client, addr string) (plans []*restore.Plan, _ error) {
	for i, request := range f.requests() {
		plan, err := planRestore(ctx, cmd, client, addr, request)
		if err != nil {
			return nil, err
		}
		if i > 0 && f.output != outputJSON {
			fmt.Fprintln(cmd.OutOrStdout())
		}
		if err := cmp.Or(printResult(cmd.OutOrStdout(), f.output, plan, display.RestorePlan), plan.Refusal()); err != nil {
			return nil, err
		}
		if !plan.AlreadyRestored {
			plans = append(plans, plan)
		}
	}
	return plans, nil
}

func planRestore(ctx context.Context, cmd *cobra.Command, client *admin.Client, addr string, request restore.Request) (*restore.Plan, error) {
	bar := progress.Start(cmd.ErrOrStderr(), "restore")
	defer bar.Done()
	defer explainWait(ctx, client, addr, "reading the store", bar.Set)()
	return client.PlanRestore(ctx, addr, request)
}

// execute carries out a plan that the operator has seen. A node keeps only its last plan, so one of several is made again.
func (f *restoreFlags) execute(ctx context.Context, cmd *cobra.Command, client *admin.Client, addr string, shown *restore.Plan) (err error) {
	plan := shown
	if len(f.requests()) > 1 {
		request := shown.Request
		request.At = shown.Time
		request.Cluster, _, _ = strings.Cut(shown.Point, "/")
		if plan, err = planRestore(ctx, cmd, client, addr, request); err != nil {
			return err
		}
		if plan.Point != shown.Point || (plan.Merge == nil) != (shown.Merge == nil) {
			return fmt.Errorf("topic %s has changed since its plan was shown, and was not restored", shown.Request.Topic)
		}
		if plan.Merge != nil && !slices.Equal(plan.Merge.Shifts, shown.Merge.Shifts) { // the operator may rely on the new offsets
			if err := printResult(cmd.OutOrStdout(), f.output, plan, display.RestorePlan); err != nil {
				return err
			}
		}
	}
	if err := client.StartRestore(ctx, addr, plan.ID); err != nil {
		return err
	}
	return awaitRestore(ctx, client, addr, plan.ID, cmd.ErrOrStderr())
}

func (f *restoreFlags) cancelRestore(ctx context.Context, cmd *cobra.Command, client *admin.Client, addr string) error {
	p, err := client.RestoreProgress(ctx, addr)
	if err != nil {
		return err
	}

	var work []string
	if p.Plan != "" && !p.Ended {
		work = append(work, fmt.Sprintf("this cancels the restore, which has written %s of %s, and removes its unfinished topics from the broker",
			progress.Bytes(p.Bytes), progress.Bytes(p.Total)))
	}
	if p.KeptOffsets > 0 && !p.Ended {
		work = append(work, fmt.Sprintf("if the restore has deleted the topic in use, its %d or more offsets are only in the backup until you restore it again",
			p.KeptOffsets))
	}
	if err := confirmCancel(ctx, cmd, f.yes, work); err != nil {
		return err
	}

	if err := client.CancelRestore(ctx, addr); err != nil {
		return err
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "the unfinished topics are removed; topics that clients can already see are kept")
	return nil
}

// awaitRestore keeps waiting through a restart of the node.
func awaitRestore(ctx context.Context, client *admin.Client, addr, plan string, stderr io.Writer) error {
	const goesOn = "the node keeps retrying: lockstep status shows it, and lockstep restore --cancel removes what is unfinished"
	bar := progress.Start(stderr, "restore")
	defer bar.Done()
	moved := time.Now()
	for range watch.Polls(ctx, restorePollEvery) {
		p, err := client.RestoreProgress(ctx, addr)
		switch {
		case err == nil && p.Plan != plan:
			return errors.New("the node no longer knows this restore: lockstep status and a client show whether it had finished")
		case err == nil && p.Done:
			return nil
		case err == nil && p.Ended:
			return fmt.Errorf("the restore has ended: %s", p.Problem)
		case err == nil && p.Problem == "":
			moved = time.Now()
		case err == nil:
			err = errors.New(p.Problem)
		}
		if p.Permanent || time.Since(moved) > restorePatience {
			return fmt.Errorf("%w; %s", err, goesOn)
		}
		bar.Set(p.Bytes, p.Total, cmp.Or(p.Problem, p.Step))
	}
	return errors.New("interrupted; " + goesOn)
}

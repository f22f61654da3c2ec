package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/restore"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/replica/copytime"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/watch"
)

const (
	restorePollEvery = 100 * time.Millisecond
	// restorePatience is how long the command waits for a node that is down or makes no progress.
	restorePatience = 5 * time.Minute
	// plannedTopics is how many topics the printed plan lists.
	plannedTopics = 50
)

// restoreFlags are a restore request as it is typed.
type restoreFlags struct {
	adminFlags
	request                  restore.Request
	at, lostAt               string
	skipOffsets              int64
	configs                  []string
	all, cancel, yes, dryRun bool
}

func restoreCommand() *cobra.Command {
	var f restoreFlags
	cmd := &cobra.Command{
		Use:   "restore",
		Short: "Restore a topic from the backup, or restore everything into a new cluster",
		Long: `Restore a topic from the backup, or restore everything into a new cluster.

A restored topic has the records that a read_committed consumer could read at the restore point,
at the same offsets. Its configs and the committed offsets of its consumer groups are restored
too. --all also restores the ACLs, quotas and SCRAM users that the cluster does not have. Nothing
is overwritten. Small topics are restored first, and clients see each topic as soon as it is
complete.

New records get offsets above all that a topic of the same name has used, so that no consumer
skips a new record. The offsets in between stay unused, and the plan shows the first new offsets.

The command prints its plan and asks for confirmation. It refuses a plan that does not fit on
every broker's disk, or that brings protected topics into a cluster without an authorizer. The
restore runs on the node that the command contacts. It continues if the command exits, and resumes
if the node restarts.`,
		Example: `  lockstep restore orders
  lockstep restore --topic orders --at 2026-12-27T09:30:00Z --as orders-0930
  lockstep restore --all`,
		Args: cobra.NoArgs,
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
	set, o := cmd.Flags(), &f.request
	set.StringVar(&o.Topic, "topic", "", "the topic to restore, which may have been deleted")
	set.BoolVar(&f.all, "all", false, "restore all topics and access rules; the cluster must have no topics except those restored "+
		"from the same point")
	set.BoolVar(&f.cancel, "cancel", false, "cancel an unfinished restore, and remove what it has written to the node's broker")
	set.StringVar(&f.at, "at", "", "use the last restore point up to this time, such as 2026-12-27T09:30:00Z, or 90m for 90 minutes "+
		"ago; default: the newest point")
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
	if f.request.Topic == "" && !f.all && !f.cancel {
		return errors.New("name a topic with --topic, or pass --all")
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
	return f.request.Check()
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
	out, stderr := cmd.OutOrStdout(), cmd.ErrOrStderr()
	if f.cancel {
		return f.cancelRestore(ctx, cmd, client, addr)
	}
	bar := progress.Start(stderr, "restore")
	stop := explainWait(ctx, client, addr, "reading the store", bar.Set)
	plan, err := client.PlanRestore(ctx, addr, f.request)
	stop()
	bar.Done()
	if err != nil {
		return err
	}
	if err := printResult(out, f.output, plan, printPlan); err != nil {
		return err
	}
	if err := plan.Refusal(); err != nil || f.dryRun {
		return err
	}
	if !f.yes && !confirmed(ctx, cmd, "Restore?") {
		return errors.New("nothing was restored: answer yes, or pass --yes")
	}
	if err := client.StartRestore(ctx, addr, plan.ID); err != nil {
		return err
	}
	if err := awaitRestore(ctx, client, addr, plan.ID, stderr); err != nil || f.output == outputJSON {
		return err
	}
	if len(plan.Topics) == 0 {
		_, err = fmt.Fprintln(out, "restored the access rules above, and no topic")
		return err
	}
	_, err = fmt.Fprintf(out, "restored; the broker of node %d has the records, and clients can read them\n"+
		"next: if the cluster has more brokers, lockstep status --wait 1h returns when they have their copies\n", plan.Node)
	return err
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
	if err := confirmCancel(ctx, cmd, f.yes, work); err != nil {
		return err
	}

	if err := client.CancelRestore(ctx, addr); err != nil {
		return err
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "the unfinished topics are removed; topics that clients can already see are kept")
	return nil
}

func printPlan(w io.Writer, p *restore.Plan) error {
	cluster, _, _ := strings.Cut(p.Point, "/")
	fmt.Fprintf(w, "the point of %s, of cluster %s, through node %d\n\n", archive.FormatTime(p.Time), cluster, p.Node)
	t := newTable(w, "TOPIC\tPARTITIONS\tOFFSETS\tSIZE\tEXPIRED\tGROUPS\tGAP\tFILLERS\tCONFIGS")
	for _, topic := range p.Topics[:min(len(p.Topics), plannedTopics)] {
		var configs []string
		for _, name := range slices.Sorted(maps.Keys(topic.Config)) {
			if name == kafkaconfig.InheritedPolicy {
				continue
			}
			configs = append(configs, name+"="+strings.Trim(fmt.Sprintf("%.60q", topic.Config[name]), `"`))
		}
		if p.Segments && (p.CopySegments || p.CopySeconds == 0) {
			topic.Fillers = topic.FileFillers
		}
		fmt.Fprintf(t, "%s\t%d\t%d\t%s\t%s\t%d\t%d\t%d\t%s\n", topic.Name, topic.Partitions, topic.Offsets, progress.Bytes(topic.Bytes), progress.Bytes(topic.ExpiredBytes),
			topic.Groups, topic.SkippedOffsets(), topic.Fillers, dash(strings.Join(configs, " ")))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if more := len(p.Topics) - plannedTopics; more > 0 {
		fmt.Fprintf(w, "and %d more, which -o json lists\n", more)
	}
	printCost(w, p)
	if err := printOffsetGap(w, p); err != nil {
		return err
	}
	if p.Request.Topic == "" {
		fmt.Fprintf(w, "the point has %d ACLs, %d quotas, %d SCRAM users\n", p.ACLs, p.Quotas, p.Users)
	}
	rules := cmp.Or(p.Rules, new(restore.RuleReport))
	for _, line := range rules.Restored {
		fmt.Fprintln(w, "returns:", line)
	}
	for _, line := range rules.Kept {
		fmt.Fprintln(w, "stays:", line)
	}
	for _, warning := range p.Warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
	return nil
}

func printCost(w io.Writer, p *restore.Plan) {
	room := "their free space is not known"
	if p.FreeSpace >= 0 {
		room = "the fullest has " + progress.Bytes(p.FreeSpace) + " above its reserve"
	}
	fmt.Fprintf(w, "\n%s for each broker; %s\n", progress.Bytes(max(p.Space, p.Bytes)), room)
	if p.Seconds == 0 { // there are no records to restore
		return
	}
	fmt.Fprintf(w, "about %s until all is served", progress.Estimate(p.Seconds))
	if p.CopySeconds > 0 {
		fmt.Fprintf(w, ", and %s more until every broker has it", progress.Estimate(p.CopySeconds))
	}
	if throttled, longer := copytime.Throttled(p.Space, p.Seconds); longer {
		fmt.Fprintf(w, "; each step takes %s if it is slowed for the clients", progress.Estimate(throttled))
	}
	fmt.Fprintln(w)
}

func printOffsetGap(w io.Writer, p *restore.Plan) error {
	g := p.OffsetGap
	if g.Offsets() == 0 {
		return nil
	}

	fmt.Fprintf(w, "a gap of %d offsets precedes the new records; a broker needs about %s for it, when they arrive\n",
		g.Offsets(), progress.Estimate(g.Seconds))
	estimate := fmt.Sprintf("are an estimate for up to %s after the last known log ends, from a peak of %.0f records a second in a partition",
		progress.Estimate(g.LostSeconds), g.Rate)
	for _, part := range []struct {
		offsets int64
		source  string
	}{
		{g.Requested, "are from --skip-offsets"},
		{g.Final, "reach the log ends that this cluster recorded at the deletion"},
		{g.Seen, "reach the log ends of later restore points"},
		{g.Estimated, estimate},
	} {
		if part.offsets > 0 {
			fmt.Fprintf(w, "  %d %s\n", part.offsets, part.source)
		}
	}

	firstNew := make(map[string][]int64)
	for _, t := range p.Topics {
		firstNew[t.Name] = t.FirstNewOffsets
	}
	return printFirstNewOffsets(w, firstNew)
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

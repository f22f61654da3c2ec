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
	"lockstep/internal/replica/offsetgap"
	"lockstep/internal/sys/progress"
)

// errNotAdopted ends adopt with exit code 1. The output names the topics and reasons.
var errNotAdopted = errors.New("not every topic was adopted")

func adoptCommand() *cobra.Command {
	var f adminFlags
	var o adopt.AdoptRequest
	var all bool
	var skipOffsets int64
	cmd := &cobra.Command{
		Use:   "adopt [TOPIC...]",
		Short: "List or adopt the topics that the brokers had before Lockstep",
		Long: `List the topics that the brokers had before Lockstep, or adopt them into the cluster.

Without arguments, the command only lists the topics. An adopted topic keeps its records, offsets
and settings, and is copied to the brokers that do not have it. From then on, clients must write
to it only through Lockstep.

If several brokers have a topic with the same name and records, all copies are used. If the
records differ, choose the correct copy with --from. The other copies are kept aside, unchanged.
Their brokers get no replica of the adopted topic until you delete the old copy with "lockstep
rebuild TOPIC --force --admin THAT-NODE". To delete those copies during the adoption instead, run
"lockstep adopt TOPIC --from ID --discard IDS". A majority of the nodes must be able to hold the
topic.

A topic may contain committed and aborted transactions, but an open transaction blocks the
adoption. Let its producer finish it, or abort it with --abort-open.

The broker of an earlier Lockstep cluster may lack records that consumers have read. Its topics
therefore continue after a gap in their offsets, and the command prints the first new offsets.`,
		Example: `  lockstep adopt
  lockstep adopt orders --from 1`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("skip-offsets") {
				o.SkipOffsets = &skipOffsets
			}
			if err := checkAdoptFlags(o, len(args) > 0, all); err != nil {
				return err
			}
			return f.withClient(cmd, func(ctx context.Context, client *admin.Client) error {
				a := adoptRun{client: client, addrs: f.addrs, output: f.output, w: cmd.OutOrStdout(), progress: cmd.ErrOrStderr()}
				if len(args) == 0 && !all {
					return a.list(ctx)
				}
				return a.adopt(ctx, args, o)
			})
		},
	}
	f.add(cmd)
	cmd.Flags().BoolVar(&all, "all", false, "adopt every topic that is not in conflict; a conflict is reported, with exit code 1")
	cmd.Flags().Int32Var(&o.From, "from", 0, "id of the node whose broker has the correct copy")
	cmd.Flags().Int32SliceVar(&o.Discard, "discard", nil, "ids of the nodes whose differing copies are to be deleted")
	cmd.Flags().BoolVar(&o.AbortOpen, "abort-open", false, "abort the open transactions, but finish an earlier cluster's commits")
	cmd.Flags().Int64Var(&skipOffsets, "skip-offsets", 0, "leave exactly this many offsets unused at the end of each partition; default: "+
		"an estimate for the topics of an earlier cluster, and none for others")
	return cmd
}

func checkAdoptFlags(o adopt.AdoptRequest, named, all bool) error {
	switch {
	case all && named:
		return errors.New("use either --all or topic names, not both")
	case !named && (o.From != 0 || len(o.Discard) > 0):
		return errors.New("--from and --discard need the name of a topic")
	case o.AbortOpen && !named && !all:
		return errors.New("--abort-open needs the name of a topic, or --all")
	case o.SkipOffsets == nil:
		return nil
	case !named && !all:
		return errors.New("--skip-offsets needs the name of a topic, or --all")
	case *o.SkipOffsets < 0 || *o.SkipOffsets > offsetgap.Max:
		return fmt.Errorf("--skip-offsets must be between 0 and %d", offsetgap.Max)
	}
	return nil
}

// errSilentBrokers ends adopt --all if a broker does not respond, because it may hold a conflicting copy of any topic.
var errSilentBrokers = errors.New("some brokers do not respond: start them, or name the topics; copies that are found later are kept aside")

type adoptRun struct {
	client   *admin.Client
	addrs    []string
	output   string
	w        io.Writer
	progress io.Writer
}

func (a *adoptRun) report(ctx context.Context) (*adopt.ForeignReport, error) {
	var errs []error
	for _, addr := range a.addrs {
		r, err := a.client.Foreign(ctx, addr)
		if err == nil {
			a.addrs = []string{addr}
			return r, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

func (a *adoptRun) list(ctx context.Context) error {
	r, err := a.report(ctx)
	if err != nil {
		return err
	}
	return printResult(a.w, a.output, r, printForeign)
}

func printForeign(w io.Writer, r *adopt.ForeignReport) error {
	t := display.NewTable(w, "TOPIC\tSTATE\tNODE\tPARTITIONS\tOFFSETS\tEND")
	for _, f := range r.Topics {
		for _, c := range f.Copies {
			fmt.Fprintf(t, "%s\t%s\t%d\t%d\t%d\t%d\n", f.Name, f.State, c.Node, c.Partitions, c.Offsets, c.End)
		}
	}
	if err := t.Flush(); err != nil {
		return err
	}
	printSilent(w, r)
	switch {
	case len(r.Topics) > 0:
	case len(r.Silent) > 0:
		fmt.Fprintln(w, "the brokers that responded hold no topic from before lockstep")
	default:
		fmt.Fprintln(w, "no broker holds a topic from before lockstep")
	}
	return nil
}

func printSilent(w io.Writer, r *adopt.ForeignReport) {
	for _, id := range slices.Sorted(maps.Keys(r.Silent)) {
		fmt.Fprintf(w, "! node %d could not be queried: %s\n", id, r.Silent[id])
	}
}

// adopted is the outcome for one topic.
type adopted struct {
	Topic  string             `json:"topic"`
	Result *adopt.AdoptResult `json:"result,omitempty"`
	Error  string             `json:"error,omitempty"`
}

// maxConcurrentAdoptions is how many topics are adopted at the same time. Reading them
// takes long, and each may be on another broker.
const maxConcurrentAdoptions = 4

// adoptAll starts to adopt topics, in their order. Each channel gets the outcome of one.
func (a *adoptRun) adoptAll(ctx context.Context, names []string, o adopt.AdoptRequest) []chan adopted {
	done := make([]chan adopted, len(names))
	free := make(chan struct{}, maxConcurrentAdoptions)
	for i := range names {
		done[i] = make(chan adopted, 1)
	}
	go func() {
		for i, name := range names {
			free <- struct{}{}
			go func() {
				one := adopted{Topic: name}
				req := o
				req.Topic = name
				var err error
				if one.Result, err = a.client.Adopt(ctx, a.addrs[0], req); err != nil {
					one.Error = err.Error()
				}
				done[i] <- one
				<-free
			}()
		}
	}()
	return done
}

// adopt imports the named topics into the cluster, or all. It tries conflicting ones too: the node's error says how to choose.
func (a *adoptRun) adopt(ctx context.Context, names []string, o adopt.AdoptRequest) error {
	r, err := a.report(ctx) // also finds a node that responds
	if err != nil {
		return err
	}
	if len(names) == 0 {
		if len(r.Silent) > 0 {
			if a.output == outputTable {
				printSilent(a.w, r)
			}
			return errSilentBrokers
		}
		for _, f := range r.Topics {
			if f.State == adopt.CopySingle || f.State == adopt.CopySame || f.State == adopt.CopyConflict || f.State == adopt.CopyEmpty {
				names = append(names, f.Name)
			} else {
				fmt.Fprintf(a.progress, "warning: --all leaves out topic %s, whose state is %q: see docs/operating/adopt.md\n", f.Name, f.State)
			}
		}
	}
	outcomes := make([]adopted, len(names))
	bar := progress.Start(a.progress, "adopt")
	for i, done := range a.adoptAll(ctx, names, o) {
		bar.Set(int64(i), int64(len(names)), "reading "+names[i])
		outcomes[i] = <-done
	}
	bar.Done()
	err = printResult(a.w, a.output, outcomes, printOutcomes)
	if err == nil && slices.ContainsFunc(outcomes, func(one adopted) bool { return one.Error != "" }) {
		err = errNotAdopted
	}
	return err
}

func printOutcomes(w io.Writer, outcomes []adopted) error {
	firstNew := make(map[string][]int64)
	for _, one := range outcomes {
		one.print(w)
		if one.Result != nil && one.Result.Gap > 0 {
			firstNew[one.Topic] = one.Result.FirstNewOffsets
		}
	}
	printIgnored(w, outcomes)
	printPartial(w, outcomes)
	if err := display.FirstNewOffsets(w, firstNew); err != nil {
		return err
	}

	if len(outcomes) == 0 {
		_, err := fmt.Fprintln(w, "there was no topic to adopt")
		return err
	}
	_, err := fmt.Fprintln(w, "lockstep status shows the progress of the copies; lockstep status --wait 1h waits for them")
	return err
}

// printIgnored prints each line once, because the topics of a broker share most.
func printIgnored(w io.Writer, outcomes []adopted) {
	var lines []string
	for _, one := range outcomes {
		if one.Result != nil {
			lines = append(lines, one.Result.Ignored...)
		}
	}

	slices.Sort(lines)
	for _, line := range slices.Compact(lines) {
		fmt.Fprintf(w, "! %s\n", line)
	}
}

// printPartial prints each warning once, because every adoption names the transactions of a topic that no broker has.
func printPartial(w io.Writer, outcomes []adopted) {
	var warnings []string
	for _, one := range outcomes {
		if one.Result == nil {
			continue
		}
		for _, t := range one.Result.Partial {
			warnings = append(warnings, strings.Join(t.Warning, "\n! "))
		}
	}

	slices.Sort(warnings)
	for _, warning := range slices.Compact(warnings) {
		fmt.Fprintf(w, "! %s\n", warning)
	}
}

func (one adopted) print(w io.Writer) {
	r := one.Result
	if r == nil {
		fmt.Fprintf(w, "! %s: %s\n", one.Topic, one.Error)
		return
	}
	parts := []string{"as it is on node " + display.IDList(r.Sources)}
	for _, p := range []struct {
		what  string
		nodes []int32
	}{{"copied to node ", r.Copying}, {"previously deleted on node ", r.Discarded}, {"kept aside on node ", r.Aside},
		{"open transactions aborted on node ", r.AbortedOn}} {
		if len(p.nodes) > 0 {
			parts = append(parts, p.what+display.IDList(p.nodes))
		}
	}
	if r.Groups > 0 {
		parts = append(parts, fmt.Sprintf("committed offsets of %d consumer groups", r.Groups))
	}
	if len(r.Dropped) > 0 {
		parts = append(parts, "configs skipped: "+strings.Join(r.Dropped, ", "))
	}
	fmt.Fprintf(w, "adopted %s: %d partitions, %d offsets; %s\n", r.Topic, r.Partitions, r.Offsets, strings.Join(parts, "; "))
	for _, what := range r.Aborted {
		fmt.Fprintf(w, "! %s: aborted: %s\n", r.Topic, what)
	}
	for _, d := range r.ShareDoubts {
		for _, line := range d.Lines() {
			fmt.Fprintf(w, "! %s: %s\n", r.Topic, line)
		}
	}
}

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/backup"
	"lockstep/internal/backup/archive"
	"lockstep/internal/ops/display"
	"lockstep/internal/sys/progress"
)

// withNode runs do with the first node of --admin that responds.
func (f *adminFlags) withNode(cmd *cobra.Command, do func(ctx context.Context, client *admin.Client, addr string) error) error {
	return f.withClient(cmd, func(ctx context.Context, client *admin.Client) error {
		var errs []error
		for _, addr := range f.addrs {
			_, _, err := client.Status(ctx, addr)
			if err == nil {
				return do(ctx, client, addr)
			}
			errs = append(errs, err)
		}
		return noNodeError(errs)
	})
}

func backupNowCommand() *cobra.Command {
	var f adminFlags
	var full bool
	cmd := &cobra.Command{
		Use:   "now",
		Short: "Take a restore point, and wait until it is stored",
		Long: `Take a restore point, and wait until it is stored. The point contains everything that was
acknowledged before the command started. The command succeeds once the store lists every object
that the point needs; to read the objects back, use lockstep backup verify. If nothing has changed
since the last point, the command reports that point.`,
		Example: `  lockstep backup now`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.withNode(cmd, func(ctx context.Context, client *admin.Client, addr string) error {
				taken, err := takePoint(ctx, cmd, client, addr, full)
				if err != nil {
					return err
				}
				return printResult(cmd.OutOrStdout(), f.output, taken, printTaken)
			})
		},
	}
	f.add(cmd)
	cmd.Flags().BoolVar(&full, "full", false, "upload everything again as a new generation; use it if backup verify finds damage, or "+
		"if the store was emptied")
	return cmd
}

func takePoint(ctx context.Context, cmd *cobra.Command, client *admin.Client, addr string, full bool) (*backup.NowResult, error) {
	bar := progress.Start(cmd.ErrOrStderr(), "backup")
	defer bar.Done()
	defer explainWait(ctx, client, addr, "waiting for a complete point", bar.Set)()
	return client.BackupNow(ctx, addr, full)
}

func printTaken(w io.Writer, t *backup.NowResult) (err error) {
	if t.Point == "" {
		_, err = fmt.Fprintln(w, "the cluster has no topics, so nothing is stored")
	} else {
		_, err = fmt.Fprintf(w, "the point of %s is complete (node %d)\n", archive.FormatTime(t.Time), t.Node)
	}
	return err
}

// storeFlags configure direct access to the backup's store, without a node.
type storeFlags struct{ sets []string }

func (f *storeFlags) add(cmd *cobra.Command, usage string) {
	configFlag(cmd, usage)
	cmd.Flags().StringArrayVar(&f.sets, "set", nil, "a setting as key=value, such as backup.to=/mnt/backup; may be repeated")
}

func (f *storeFlags) read(cmd *cobra.Command, do func(context.Context, *archive.Archive) error) error {
	cfg, err := configs.Read(textFlag(cmd, "config"), f.sets, os.Environ())
	file, _ := configFile(cmd)
	if err == nil && cfg.Backup.To == "" { // as in loadConfig
		cfg, err = configs.Read(file, f.sets, os.Environ())
	}
	if err == nil {
		err = cfg.ValidateBackup()
	}
	if err != nil {
		return fmt.Errorf("configuration: %w", err)
	}
	a, err := archive.New(cfg.Backup)
	if err != nil {
		return failed(err)
	}
	ctx, cancel := interruptible()
	defer cancel()
	return failed(do(ctx, a))
}

func backupListCommand() *cobra.Command {
	var f adminFlags
	var direct storeFlags
	var topic, cluster string
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the restore points, and show when a topic was deleted or reconfigured",
		Example: `  lockstep backup list
  lockstep backup list --topic orders`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			show := func(r *archive.Report, err error) error {
				if err != nil {
					return err
				}
				return printResult(cmd.OutOrStdout(), f.output, r, printBackup)
			}
			if textFlag(cmd, "config") == "" && direct.sets == nil {
				return f.withNode(cmd, func(ctx context.Context, client *admin.Client, addr string) error {
					return show(client.ListBackup(ctx, addr, topic, cluster))
				})
			}
			return direct.read(cmd, func(ctx context.Context, a *archive.Archive) error { return show(a.Describe(ctx, topic, cluster, "")) })
		},
	}
	f.add(cmd)
	direct.add(cmd, "read the store named in this configuration file directly, without asking a node")
	cmd.Flags().StringVar(&topic, "topic", "", "also read every restore point, and show the history of this topic")
	cmd.Flags().StringVar(&cluster, "cluster", "", "id of the cluster that --topic belongs to, if the store holds several clusters")
	return cmd
}

func backupVerifyCommand() *cobra.Command {
	var direct storeFlags
	var output, cluster string
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "verify",
		Short: "Read and check every object of the backup, without a running cluster",
		Long: `Read the whole backup store, and check every object. A cluster in the store fails the check, with
exit code 1, if it has no complete restore point, or if its newest complete point is older than
--max-age or needs a missing or damaged object. Damage that affects only older points is reported,
but does not fail the check. An idle cluster stores a point every hour.

The command needs only the backup settings, and no running cluster. Run it on another machine from
time to time, to confirm that you would still have the key and the credentials after losing the
cluster.`,
		Example: `  lockstep backup verify --config /etc/lockstep/lockstep.yaml`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if maxAge < 0 {
				return errors.New("--max-age must not be negative: 0 allows any age")
			}
			return direct.read(cmd, func(ctx context.Context, a *archive.Archive) error {
				bar := progress.Start(cmd.ErrOrStderr(), "verify")
				r, err := a.Verify(ctx, cluster, bar.Set)
				bar.Done()
				if err != nil {
					return err
				}
				verdict := r.Evaluate(time.Now(), maxAge)
				return errors.Join(printResult(cmd.OutOrStdout(), output, r, printBackup), verdict)
			})
		},
	}
	outputFlag(cmd, &output)
	direct.add(cmd, "a configuration file that names the store; default: the file of this machine's node")
	cmd.Flags().DurationVar(&maxAge, "max-age", 25*time.Hour, "maximum age of the newest complete restore point; 0 means no limit")
	cmd.Flags().StringVar(&cluster, "cluster", "", "verify only this cluster's backup, if the store holds several clusters")
	return cmd
}

func timeText(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return archive.FormatTime(t)
}

func printBackup(w io.Writer, r *archive.Report) error {
	t := display.NewTable(w, "CLUSTER\tGENERATION\tFIRST COMPLETE POINT\tLAST\tPOINTS\tSIZE\tBRANCH")
	for _, g := range r.Generations {
		fmt.Fprintf(t, "%s\t%d\t%s\t%s\t%d\t%s\t%s\n", g.Cluster, g.Generation, timeText(g.First), timeText(g.Last), g.Points, progress.Bytes(g.Bytes), display.Dash(g.Branch))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for _, g := range r.Generations {
		for _, p := range g.Problems {
			fmt.Fprintf(w, "! %s\n", p)
		}
	}
	for _, warning := range r.Warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
	for _, name := range r.UnknownObjects {
		fmt.Fprintf(w, "warning: %.300q is not part of a backup, and is ignored\n", name)
	}
	if r.Topic == nil {
		return nil
	}
	return printHistory(w, r.Topic)
}

func printHistory(w io.Writer, h *archive.History) error {
	if h.Damage != "" {
		fmt.Fprintf(w, "! %s\n", h.Damage)
	}
	if len(h.Incarnations) == 0 {
		_, err := fmt.Fprintln(w, "\nno point has a topic of that name")
		return err
	}
	fmt.Fprintln(w)
	t := display.NewTable(w, "TOPIC ID\tFIRST POINT\tLAST\tPOINTS")
	for _, l := range h.Incarnations {
		fmt.Fprintf(t, "%d\t%s\t%s\t%d\n", l.Topic, timeText(l.First), timeText(l.Last), l.Points)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	fmt.Fprintln(w)
	t = display.NewTable(w, "TOPIC ID\tSEEN\tLAST POINT BEFORE\tWHAT")
	for _, e := range h.Events {
		fmt.Fprintf(t, "%d\t%s\t%s\t%s\n", e.Topic, timeText(e.Time), timeText(e.PreviousTime), e.What)
	}
	return t.Flush()
}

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
	"lockstep/internal/backup"
	"lockstep/internal/backup/archive"
	"lockstep/internal/ops/admin"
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
		return fmt.Errorf("no node responds\n%w", errors.Join(errs...))
	})
}

func backupNowCommand() *cobra.Command {
	var f adminFlags
	var full bool
	cmd := &cobra.Command{
		Use:   "now",
		Short: "Take a point, and wait until it is stored",
		Long: `Take a point, and wait until it is stored. It has all that was acknowledged before the
command began, and the store has listed every object that it needs. If nothing has changed since
the last point, that one is named. lockstep backup verify also reads the objects.`,
		Example: `  lockstep backup now`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.withNode(cmd, func(ctx context.Context, client *admin.Client, addr string) error {
				bar := progress.Start(cmd.ErrOrStderr(), "backup")
				stop := explainWait(ctx, client, addr, "waiting for a complete point", bar.Set)
				taken, err := client.BackupNow(ctx, addr, full)
				stop()
				bar.Done()
				if err != nil {
					return err
				}
				return printResult(cmd.OutOrStdout(), f.output, taken, printTaken)
			})
		},
	}
	f.add(cmd)
	cmd.Flags().BoolVar(&full, "full", false, "upload everything again, as a new generation; use it after backup verify has found damage, or the directory was emptied")
	needsToken(cmd)
	return cmd
}

func printTaken(w io.Writer, t *backup.Taken) (err error) {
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
	if file, _ := configFile(cmd); err == nil && cfg.Backup.To == "" { // as in loadConfig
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
		Short: "Show the times that can be restored, and when a topic was deleted or configured",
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
			if err := checkOutput(f.output); err != nil {
				return err
			}
			return direct.read(cmd, func(ctx context.Context, a *archive.Archive) error { return show(a.Describe(ctx, topic, cluster, "")) })
		},
	}
	f.add(cmd)
	direct.add(cmd, "read the store that this configuration file names, without a node")
	cmd.Flags().StringVar(&topic, "topic", "", "also read every point for this topic")
	cmd.Flags().StringVar(&cluster, "cluster", "", "the cluster of --topic, if the store has several")
	needsToken(cmd)
	return cmd
}

func backupVerifyCommand() *cobra.Command {
	var direct storeFlags
	var output, cluster string
	var maxAge time.Duration
	cmd := &cobra.Command{
		Use:   "verify",
		Short: "Read the whole store, and check every object; needs no cluster",
		Long: `Read the whole store, and check every object. The exit code is 1 if the newest complete point
needs one that is missing or damaged, if it is older than --max-age, or if there is none. That
holds for each cluster in the store. Damage that only older points have is named.
A cluster that is idle stores a point every hour.

It needs no cluster, and only the settings under backup. Run it on another machine now and
then: that shows that the key and the credentials outlive the cluster.`,
		Example: `  lockstep backup verify --config /etc/lockstep/lockstep.yaml`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := checkOutput(output); err != nil {
				return err
			}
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
				verdict := r.Verdict(time.Now(), maxAge)
				return errors.Join(printResult(cmd.OutOrStdout(), output, r, printBackup), verdict)
			})
		},
	}
	outputFlag(cmd, &output)
	direct.add(cmd, "a configuration file that names the store; default: that of this machine's node")
	cmd.Flags().DurationVar(&maxAge, "max-age", 25*time.Hour, "the greatest age of the newest complete point; 0: any")
	cmd.Flags().StringVar(&cluster, "cluster", "", "read only this cluster's backup, if the store has several")
	return cmd
}

func timeText(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return archive.FormatTime(t)
}

func printBackup(w io.Writer, r *archive.Report) error {
	t := newTable(w, "CLUSTER\tGENERATION\tFIRST COMPLETE POINT\tLAST\tPOINTS\tSIZE\tBRANCH")
	for _, g := range r.Generations {
		fmt.Fprintf(t, "%s\t%d\t%s\t%s\t%d\t%s\t%s\n", g.Cluster, g.Generation, timeText(g.First), timeText(g.Last), g.Points, progress.Bytes(g.Bytes), dash(g.Branch))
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
	for _, name := range r.Foreign {
		fmt.Fprintf(w, "warning: %.300q is no object of a backup, and is ignored\n", name)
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
	if len(h.Lives) == 0 {
		_, err := fmt.Fprintln(w, "\nno point has a topic of that name")
		return err
	}
	fmt.Fprintln(w)
	t := newTable(w, "TOPIC ID\tFIRST POINT\tLAST\tPOINTS")
	for _, l := range h.Lives {
		fmt.Fprintf(t, "%d\t%s\t%s\t%d\n", l.Topic, timeText(l.First), timeText(l.Last), l.Points)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	fmt.Fprintln(w)
	t = newTable(w, "TOPIC ID\tSEEN\tLAST POINT BEFORE\tWHAT")
	for _, e := range h.Events {
		fmt.Fprintf(t, "%d\t%s\t%s\t%s\n", e.Topic, timeText(e.Time), timeText(e.Before), e.What)
	}
	return t.Flush()
}

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
	"lockstep/internal/cluster/status"
	"lockstep/internal/ops/display"
	"lockstep/internal/ops/verify"
	"lockstep/internal/sys/progress"
)

// errNotIdentical ends verify with exit code 1. The output has the differences.
var errNotIdentical = errors.New("the brokers' logs are not verified as identical")

func verifyCommand() *cobra.Command {
	var f adminFlags
	cfg := verify.Config{}
	cmd := &cobra.Command{
		Use:     "verify",
		Short:   "Compare all brokers' logs batch by batch, with each other and with the committed log",
		Example: `  lockstep verify --topic orders`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cfg.Wait <= 0 || cfg.Wait > time.Hour {
				return fmt.Errorf("--wait %s: must be above 0 and at most 1h", cfg.Wait)
			}
			return f.withClient(cmd, func(ctx context.Context, client *admin.Client) error {
				cfg.Addrs = f.addrs
				return runVerify(ctx, client, cfg, f.output, cmd.OutOrStdout(), cmd.ErrOrStderr())
			})
		},
	}
	f.add(cmd)
	cmd.Flags().StringVar(&cfg.Topic, "topic", "", "compare only this topic")
	cmd.Flags().BoolVar(&cfg.AllowMissing, "allow-missing", false, "compare the available nodes, and do not fail because others are missing")
	cmd.Flags().DurationVar(&cfg.Wait, "wait", verify.DefaultWait, "how long a node may take to catch up")
	return cmd
}

func runVerify(ctx context.Context, client *admin.Client, cfg verify.Config, output string, w, errs io.Writer) error {
	bar := progress.Start(errs, "verify")
	defer bar.Done()
	cfg.Progress = bar.Set
	report, err := verify.Run(ctx, client, cfg)
	bar.Done()
	if err != nil {
		return err
	}
	err = printResult(w, output, report, printReport)
	if err == nil && !report.Passed {
		err = errNotIdentical
	}
	return err
}

func printReport(w io.Writer, r *verify.Report) error {
	t := display.NewTable(w, "TOPIC\tPARTITION\tOFFSETS\tBATCHES\tDIGEST\tNODES\tRESULT")
	for _, p := range r.Partitions {
		fmt.Fprintf(t, "%s\t%d\t%d..%d\t%d\t%s\t%s\t%s\n", p.Topic, p.Partition, p.Start, p.End, p.Batches,
			display.Dash(p.Digest), display.Dash(display.IDList(p.Nodes)), p.Result)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for _, p := range r.Problems {
		fmt.Fprintf(w, "! %s\n", p)
	}
	_, err := fmt.Fprintln(w, verifyVerdict(r))
	return err
}

// verifyVerdict is the last line. Scripts compare it with "identical".
func verifyVerdict(r *verify.Report) string {
	faulty := slices.ContainsFunc(r.Partitions, func(p *verify.Partition) bool {
		return p.Result != verify.Identical && p.Result != verify.OnceCompacted
	})
	uneven := slices.ContainsFunc(r.Partitions, func(p *verify.Partition) bool { return p.Result == verify.OnceCompacted })
	const compacted = "some records are not on every broker, which earlier compaction may explain: see above"

	unchecked := status.NodeList(r.Unchecked) + " was not checked"
	if len(r.Unchecked) > 1 {
		unchecked = status.NodeList(r.Unchecked) + " were not checked"
	}

	switch {
	case r.Identical:
		return "identical"
	case r.Passed:
		return compacted
	case faulty || len(r.Unchecked) == 0:
		return "NOT identical"
	case len(r.Nodes) < 2:
		return "no two brokers were compared; " + unchecked
	case uneven:
		return compacted + "; " + unchecked
	}
	return status.NodeList(r.Nodes) + " are identical; " + unchecked
}

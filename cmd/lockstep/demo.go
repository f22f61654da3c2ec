package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
	"lockstep/internal/backup/restore"
	"lockstep/internal/demo"
	"lockstep/internal/demo/drill"
	"lockstep/internal/ops/display"
)

func demoCommand() *cobra.Command {
	cfg := demo.Config{DefaultAdmin: defaultAdmin[0]}
	cmd := &cobra.Command{
		Use:     "demo",
		Short:   "Run three nodes with three embedded brokers on this machine",
		Example: `  lockstep demo --witness`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cfg.Check(); err != nil {
				return err
			}
			if own, err := ownConfig(cmd); err != nil || own.Node.ID != 0 {
				cfg.DefaultAdmin = "" // without --admin, the printed commands would go to this machine's node
			}
			ctx, cancel := stopSignals()
			defer cancel()
			return failed(demo.Run(ctx, cfg, cmd.OutOrStdout(), nil))
		},
	}
	cmd.AddCommand(killLeaderCommand(&cfg), demoRestoreCommand(&cfg))
	cmd.PersistentFlags().StringVar(&cfg.Dir, "data-dir", demo.DefaultDir, "directory for all data; if it holds an earlier demo, that "+
		"demo is resumed")
	cmd.PersistentFlags().IntSliceVar(&cfg.KafkaPorts, "kafka-ports", []int{9092, 9093, 9094}, "ports of 127.0.0.1 for Kafka clients, one per node")
	cmd.PersistentFlags().IntSliceVar(&cfg.AdminPorts, "admin-ports", []int{7501, 7502, 7503}, "ports of 127.0.0.1 for status and metrics, one per node")
	cmd.PersistentFlags().BoolVar(&cfg.Witness, "witness", false, "node 3 is a witness: it votes, and has no broker and no port for Kafka clients")
	return cmd
}

func killLeaderCommand(of *demo.Config) *cobra.Command {
	var cfg demo.KillConfig
	var output string
	cmd := &cobra.Command{
		Use:   "kill-leader",
		Short: "Kill a leader of the demo under load, and count lost records",
		Long: `Kill a leader of the demo under load, and count lost records.

The command continuously produces numbered records through the nodes. It kills the node that leads
partition 0 and that node's broker with kill -9, and restarts them a few seconds later. Then it
reads every broker directly, from the beginning, and looks for each acknowledged record. It
produces with the franz-go client, and consumes with sarama.

It uses the demo that is running in --data-dir, or starts one. The exit code is 1 if records are
lost, duplicated or out of order, or if the command could not finish.`,
		Example: `  lockstep demo kill-leader --rate 2000`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := errors.Join(of.Check(), cfg.Check()); err != nil {
				return err
			}
			ctx, cancel := stopSignals()
			defer cancel()
			cfg.Report = func(r *drill.Result) error { return printResult(cmd.OutOrStdout(), output, r, printDrill) }
			return failed(demo.KillLeader(ctx, of, &cfg, cmd.ErrOrStderr()))
		},
	}
	cmd.Flags().StringVar(&cfg.Topic, "topic", "kill-leader", "topic to write to; it is created with three partitions")
	cmd.Flags().IntVar(&cfg.Rate, "rate", drill.DefaultRate, "records per second")
	cmd.Flags().DurationVar(&cfg.Timeout, "timeout", time.Minute, "how long the cluster may take for each step")
	outputFlag(cmd, &output)
	return cmd
}

func demoRestoreCommand(of *demo.Config) *cobra.Command {
	return &cobra.Command{
		Use:   "restore",
		Short: "Delete a topic of the demo, and restore it from the backup",
		Long: `Delete a topic of the demo, and restore it from the backup.

The command creates and fills its own topic, and reads it back after the restore. It uses the demo
that is running in --data-dir, or starts one.`,
		Example: `  lockstep demo restore`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := of.Check(); err != nil {
				return err
			}
			ctx, cancel := stopSignals()
			defer cancel()
			return failed(demo.DeleteAndRestore(ctx, of, func(ctx context.Context, client *admin.Client, addr, topic string) error {
				f := restoreFlags{request: restore.Request{Topic: topic}, yes: true}
				return f.run(ctx, cmd, client, addr)
			}, cmd.OutOrStdout()))
		},
	}
}

func printDrill(w io.Writer, r *drill.Result) error {
	t := display.NewTable(w, "\nBROKER OF\tRECORDS\tLOST\tDUPLICATED\tOUT OF ORDER")
	for _, b := range r.Brokers {
		fmt.Fprintf(t, "node %d\t%d\t%d\t%d\t%d\n", b.Node, b.Records, b.Lost, b.Duplicated, b.OutOfOrder)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	unknown := ""
	if r.Unacknowledged > 0 {
		unknown = fmt.Sprintf(" (%d more got no response)", r.Unacknowledged)
	}
	_, err := fmt.Fprintf(w, `
acknowledged %d%s, lost %d, duplicated %d, out of order %d
longest pause between two acknowledgements of a partition: %d ms where node %d led, %d ms elsewhere, %d ms before the kill
`, r.Acknowledged, unknown, r.Lost, r.Duplicated, r.OutOfOrder,
		r.Pause.Milliseconds(), r.Killed, r.PauseOthers.Milliseconds(), r.PauseBefore.Milliseconds())
	return err
}

// stopSignals returns a context that ends when the demo must stop, also if its terminal
// closes.
func stopSignals() (context.Context, context.CancelFunc) {
	return signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
}

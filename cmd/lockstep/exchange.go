package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
	"lockstep/internal/adopt/exchange"
	"lockstep/internal/ops/display"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/watch"
)

// handOverWithin is how long the other nodes get to take over all leaderships, whatever --wait says.
const handOverWithin = time.Minute

func exchangeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "exchange",
		Short: "Replace a node's broker with an empty one, while clients keep running",
		Long: `Replace a node's broker with an empty one, while clients keep running. Use an exchange to migrate
off ZooKeeper, to another Kafka release, or to another Kafka-compatible broker.

On the node's machine, run lockstep exchange begin, stop the old broker, start an empty broker at
the same address, and run lockstep exchange finish. The node keeps running, and copies the records
from the other brokers. Keep the old broker's files, because you need them to roll back.`,
		Example: `  lockstep exchange begin`,
		Args:    cobra.NoArgs,
	}
	cmd.AddCommand(exchangeBeginCommand(), exchangeFinishCommand())
	return cmd
}

func exchangeBeginCommand() *cobra.Command {
	step := exchangeStep{name: admin.ExchangeBegin}
	cmd := step.command(&cobra.Command{
		Use:   "begin",
		Short: "Check that the other brokers have everything, and drain the node",
		Long: `Check that the other brokers have everything that this node's broker has, and drain the node. The
exit code is 0 if it is safe to stop the broker, and 1 otherwise. You can repeat the command.

All other members must be healthy and not drained. They scrub their replicas unless they have done
so recently, which takes as long as reading all the data. The default topic settings of their
brokers, such as log.retention.ms, must retain records at least as long as the current ones.

This node's broker must have no unadopted or quarantined topics, and no SCRAM users, ACLs or
quotas that were set directly on the broker. Kafka cannot list users before 2.7, or quotas before
2.6. With such a broker, pass --leave-behind to confirm that you do not need them.`,
		Example: `  lockstep exchange begin
  lockstep exchange begin --leave-behind users,quotas`,
	}, 30*time.Second, "how long to wait for the other brokers")
	cmd.Flags().StringSliceVar(&step.leave, "leave-behind", nil, "what the cluster may lose if only this broker has it: "+strings.Join(exchange.Kinds, ", "))
	return cmd
}

func exchangeFinishCommand() *cobra.Command {
	step := exchangeStep{name: admin.ExchangeFinish}
	return step.command(&cobra.Command{
		Use:   "finish",
		Short: "Wait until the new broker has everything, and undrain the node",
		Long: `Wait until the new broker has a scrubbed copy of every replica, and the cluster's SCRAM users,
ACLs and quotas. Then undrain the node.

The exit code is 1 if the old broker is still running, or if --wait expires. The node then stays
drained and keeps copying, and you can repeat the command.`,
		Example: `  lockstep exchange finish`,
	}, 24*time.Hour, "how long to wait for the new broker to start and catch up")
}

// exchangeStep is one run of begin or finish.
type exchangeStep struct {
	name  string
	addr  string
	wait  time.Duration
	leave []string
}

func (s *exchangeStep) command(cmd *cobra.Command, wait time.Duration, waitUsage string) *cobra.Command {
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := checkStatusWait(s.wait); err != nil {
			return err
		}
		for _, kind := range s.leave {
			if !slices.Contains(exchange.Kinds, kind) {
				return fmt.Errorf("--leave-behind %q: must be among %s", kind, strings.Join(exchange.Kinds, ", "))
			}
		}
		return askOne(cmd, s.addr, func(ctx context.Context, client *admin.Client) error { return s.run(ctx, cmd, client) })
	}
	connectToOne(cmd, &s.addr, "the node whose broker is exchanged")
	cmd.Flags().DurationVar(&s.wait, "wait", wait, waitUsage+"; by default, the timeout restarts whenever there is progress")
	return cmd
}

func (s *exchangeStep) run(ctx context.Context, cmd *cobra.Command, client *admin.Client) error {
	st, _, err := client.Status(ctx, s.addr)
	if err != nil {
		return err
	}
	id := st.NodeID
	if st.AskedNode().Witness {
		return fmt.Errorf("node %d is a witness, and has no broker: run this on the machine of the broker", id)
	}
	result, err := s.await(ctx, cmd, client)
	if err == nil {
		if result.Waiting != "" && s.wait > 0 {
			s.printStatus(ctx, cmd, client)
		}
		printWarnings(cmd, result.Warnings)
		if why := strings.TrimSpace(strings.Join(append(result.Refusals, result.Waiting), "\n  ")); why != "" {
			err = errors.New(why)
		}
	}
	back := fmt.Sprintf("stop the new broker, start the old one with its files, and run lockstep undrain %d", id)
	switch {
	case s.name == admin.ExchangeFinish && err != nil:
		return fmt.Errorf("the exchange at node %d is not finished:\n  %w\nTo go back: %s", id, err, back)
	case s.name == admin.ExchangeFinish:
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "the new broker of node %d has everything, and the node may lead again\n"+
			"Keep the old broker's files for a while. To go back, exchange again, and start the old broker in place of an empty one.\n", id)
		return err
	case err != nil:
		return fmt.Errorf("do not stop the broker of node %d:\n  %w", id, err)
	}
	if err := awaitDrained(ctx, cmd, client, s.addr, id, max(s.wait, handOverWithin)); err != nil {
		return err
	}
	if result.Forecast != "" {
		fmt.Fprintln(cmd.OutOrStdout(), "filling the new broker takes", result.Forecast)
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "the other brokers have everything, and node %d is drained\n"+
		"Stop its broker, start an empty one at the same address, and run lockstep exchange finish.\n", id)
	return err
}

// printStatus shows how far the cluster had come when the wait ended. The command fails with the node's own reason anyway.
func (s *exchangeStep) printStatus(ctx context.Context, cmd *cobra.Command, client *admin.Client) {
	if st, _, err := client.Status(ctx, s.addr); err == nil {
		_ = display.Status(cmd.OutOrStdout(), &st)
	}
}

// await polls until the step succeeds or is refused, or --wait is over. It never interrupts a request.
func (s *exchangeStep) await(ctx context.Context, cmd *cobra.Command, client *admin.Client) (*exchange.Result, error) {
	bar := progress.Start(cmd.ErrOrStderr(), "exchange")
	defer bar.Done()

	var waiting watch.Value[string]
	waiting.Set("the nodes scrub their replicas")
	bar.Set(0, 0, waiting.Get())

	ctx, cancel := context.WithCancel(ctx)
	var showing sync.WaitGroup
	defer showing.Wait()
	defer cancel()
	deadline := newWaitDeadline(s.wait, cmd.Flags().Changed("wait"))
	showing.Go(func() { s.showProgress(ctx, client, bar, waiting.Get, deadline) })

	for range watch.Polls(ctx, statusAskEvery) {
		result, err := client.Exchange(ctx, s.addr, s.name, s.leave)
		if err != nil || result.Waiting == "" || len(result.Refusals) > 0 || deadline.passed() {
			return result, err
		}

		waiting.Set(result.Waiting)
	}
	return nil, context.Cause(ctx)
}

// showProgress follows the status until ctx ends, because one request lasts as long as the scrub.
func (s *exchangeStep) showProgress(ctx context.Context, client *admin.Client, bar *progress.Bar, waiting func() string, deadline *waitDeadline) {
	for watch.Pause(ctx, statusAskEvery) {
		st, _, err := client.Status(ctx, s.addr)
		if percent, what := exchangeProgress(&st); err == nil && what != "" {
			bar.SetPercent(int64(percent), what)
			deadline.note(percent)
		} else {
			bar.Set(0, 0, waiting())
		}
	}
}

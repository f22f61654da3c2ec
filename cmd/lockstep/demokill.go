package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"lockstep/internal/drill"
	"lockstep/internal/ops/admin"
	"lockstep/internal/progress"
)

// errRecordsAtFault ends kill-leader with exit code 1. The output has the counts.
var errRecordsAtFault = errors.New("records are lost, repeated or out of order: keep the data directory, and attach it to a bug report")

// killConfig holds the flags of kill-leader.
type killConfig struct {
	topic   string
	rate    int
	timeout time.Duration
	output  string
}

func killLeaderCommand(demo *demoConfig) *cobra.Command {
	var cfg killConfig
	cmd := &cobra.Command{
		Use:   "kill-leader",
		Short: "Kill a leader of the demo under load, and count lost records",
		Long: `Kill a leader of the demo under load, and count lost records.

The command writes numbered records through the proxies without interruption. It kills the
node that leads partition 0, and its broker, with kill -9, and starts them again some seconds
later. Then it reads every broker from the start, without the proxies, and looks for each
acknowledged record.

It uses the demo that runs in --data-dir. If none runs, it starts one. Exit code 1: records
are lost, duplicated or out of order, or the command could not finish.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := errors.Join(demo.check(), cfg.check()); err != nil {
				return err
			}
			ctx, cancel := stopSignals()
			defer cancel()
			return failed(killLeader(ctx, demo, &cfg, cmd.OutOrStdout(), cmd.ErrOrStderr()))
		},
	}
	cmd.Flags().StringVar(&cfg.topic, "topic", "kill-leader", "topic to write to; it is created with three partitions")
	cmd.Flags().IntVar(&cfg.rate, "rate", drill.DefaultRate, "records per second")
	cmd.Flags().DurationVar(&cfg.timeout, "timeout", time.Minute, "how long the cluster may take for each step")
	outputFlag(cmd, &cfg.output)
	return cmd
}

func (c *killConfig) check() error {
	if err := checkOutput(c.output); err != nil {
		return err
	}
	switch {
	case c.topic == "":
		return errors.New("--topic is empty: name one")
	case c.rate < 1 || c.rate > drill.MaxRate:
		return fmt.Errorf("--rate %d: must be between 1 and %d", c.rate, drill.MaxRate)
	case c.timeout <= 0 || c.timeout > time.Hour:
		return fmt.Errorf("--timeout %s: must be above 0 and at most 1h", c.timeout)
	}
	return nil
}

// killLeader uses the running demo, or starts one. It writes messages to steps and the
// result to out.
func killLeader(ctx context.Context, demo *demoConfig, cfg *killConfig, out, steps io.Writer) error {
	bar := progress.Start(steps, "kill-leader")
	defer bar.Done()
	kill := func(ctx context.Context) error { return killOnce(ctx, demo.dir, cfg, out, bar) }
	switch _, _, err := findDemo(ctx, demo.dir); {
	case err == nil:
		return kill(ctx)
	case !errors.Is(err, errNoDemo):
		return err
	}
	bar.Printf("no demo runs in %s: starting one", demo.dir)
	return runDemo(ctx, *demo, bar, kill)
}

// killOnce runs the drill on the demo that runs in dir.
func killOnce(ctx context.Context, dir string, cfg *killConfig, out io.Writer, bar *progress.Bar) error {
	control, members, err := findDemo(ctx, dir)
	if err != nil {
		return err
	}
	nodes := &drillNodes{control: control, members: members, client: admin.NewClient(nil)}
	defer nodes.client.Close()
	d := drill.Config{Topic: cfg.topic, Rate: cfg.rate, Timeout: cfg.timeout, Say: bar.Printf,
		Progress: func(step int, what string) { bar.SetStep(step, drill.Steps, what) }}
	for _, m := range members {
		d.Nodes = append(d.Nodes, drill.Node{ID: m.ID, Kafka: m.Kafka, Broker: m.Broker})
	}
	if err := nodes.startDead(ctx, bar); err != nil {
		return err
	}
	result, err := drill.Run(ctx, d, nodes)
	bar.Done()
	if err != nil {
		nodes.startAgain(bar)
		return fmt.Errorf("not finished, so lost records were not counted: %w", err)
	}
	err = printResult(out, cfg.output, result, printDrill)
	if err == nil && !result.OK() {
		err = errRecordsAtFault
	}
	return err
}

// drillNodes kills and starts nodes of a running demo. One goroutine uses it.
type drillNodes struct {
	control *controlClient
	members []demoMember
	client  *admin.Client
	dead    int32 // the killed node; 0: none
}

// Kill implements drill.Nodes.
func (n *drillNodes) Kill(ctx context.Context, id int32) error {
	n.dead = id
	_, err := n.control.do(ctx, "kill", id)
	return err
}

// Start implements drill.Nodes.
func (n *drillNodes) Start(ctx context.Context, id int32) error {
	_, err := n.control.do(ctx, "start", id)
	if err == nil {
		n.dead = 0
	}
	return err
}

// startDead starts nodes that an interrupted drill left dead. Without them, the next kill
// would destroy the majority.
func (n *drillNodes) startDead(ctx context.Context, bar *progress.Bar) error {
	for _, m := range n.members {
		if !m.Dead {
			continue
		}
		bar.Printf("node %d or its broker is dead: starting it", m.ID)
		if err := n.Start(ctx, m.ID); err != nil {
			return fmt.Errorf("start node %d: %w", m.ID, err)
		}
	}
	return nil
}

// startAgain starts the node that this drill has killed.
func (n *drillNodes) startAgain(bar *progress.Bar) {
	if n.dead == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), brokerStart)
	defer cancel()
	if _, err := n.control.do(ctx, "start", n.dead); err != nil {
		bar.Printf("node %d stays dead: %v", n.dead, err)
		return
	}
	bar.Printf("started node %d again", n.dead)
}

// Recovered implements drill.Nodes. It uses the same condition as the start of the demo.
func (n *drillNodes) Recovered(ctx context.Context) error {
	tick := time.Tick(demoAskEvery)
	for {
		why := notReady(ctx, n.client, n.members)
		if why == nil {
			return nil
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return why
		}
	}
}

func printDrill(w io.Writer, r *drill.Result) error {
	t := newTable(w, "\nBROKER OF\tRECORDS\tLOST\tDUPLICATED\tOUT OF ORDER")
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

package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"lockstep/internal/admin"
	"lockstep/internal/demo/drill"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/watch"
)

// ErrRecordsAtFault ends kill-leader with exit code 1. The output has the counts.
var ErrRecordsAtFault = errors.New("records are lost, repeated or out of order: keep the data directory, and attach it to a bug report")

// KillConfig holds the flags of kill-leader.
type KillConfig struct {
	Topic   string
	Rate    int
	Timeout time.Duration
	Report  func(*drill.Result) error
}

// Check returns what is wrong with the flags.
func (c *KillConfig) Check() error {
	switch {
	case c.Topic == "":
		return errors.New("--topic is empty: name one")
	case c.Rate < 1 || c.Rate > drill.MaxRate:
		return fmt.Errorf("--rate %d: must be between 1 and %d", c.Rate, drill.MaxRate)
	case c.Timeout <= 0 || c.Timeout > time.Hour:
		return fmt.Errorf("--timeout %s: must be above 0 and at most 1h", c.Timeout)
	}
	return nil
}

// KillLeader uses the running demo, or starts one. It writes messages to steps.
func KillLeader(ctx context.Context, demo *Config, cfg *KillConfig, steps io.Writer) error {
	bar := progress.Start(steps, "kill-leader")
	defer bar.Done()
	switch _, members, err := findDemo(ctx, demo.Dir); {
	case err == nil && demo.Witness && len(withBrokers(members)) == Nodes:
		return demo.errNoWitness()
	case err == nil:
		return killOnce(ctx, demo.Dir, cfg, bar, true)
	case !errors.Is(err, errNoDemo):
		return err
	}
	bar.Printf("no demo runs in %s: starting one", demo.Dir)
	return Run(ctx, *demo, bar, func(ctx context.Context) error { return killOnce(ctx, demo.Dir, cfg, bar, false) })
}

// killOnce runs the drill on the demo that runs in dir. If the drill fails and the demo outlives it, the killed node is started
// again. A demo that stops with the drill does not respond to that request.
func killOnce(ctx context.Context, dir string, cfg *KillConfig, bar *progress.Bar, demoOutlives bool) error {
	control, members, err := findDemo(ctx, dir)
	if err != nil {
		return err
	}
	nodes := &drillNodes{control: control, members: members, client: admin.NewClient(nil)}
	defer nodes.client.Close()
	d := drill.Config{Topic: cfg.Topic, Rate: cfg.Rate, Timeout: cfg.Timeout, Say: bar.Printf,
		Progress: func(step int, what string) { bar.SetStep(step, drill.Steps, what) }}
	for _, m := range withBrokers(members) {
		d.Nodes = append(d.Nodes, drill.Node{ID: m.ID, Kafka: m.Kafka, Broker: m.Broker})
	}
	if err := nodes.startDead(ctx, bar); err != nil {
		return err
	}
	result, err := drill.Run(ctx, d, nodes)
	bar.Done()
	if err != nil {
		if demoOutlives {
			nodes.startAgain(bar)
		}
		return fmt.Errorf("not finished, so lost records were not counted: %w", err)
	}
	err = cfg.Report(result)
	if err == nil && !result.OK() {
		err = ErrRecordsAtFault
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
	var why error
	for range watch.Polls(ctx, demoAskEvery) {
		why = notReady(ctx, n.client, n.members)
		if why == nil {
			return nil
		}
	}
	return why
}

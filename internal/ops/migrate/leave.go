package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/adopt"
	"lockstep/internal/adopt/leaving"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/broker"
	"lockstep/internal/ops/doctor"
	"lockstep/internal/ops/setup"
)

// LeaveOptions are the choices of lockstep leave --keep-this-broker.
type LeaveOptions struct {
	Console
	Config     configs.Config
	ConfigFile string
	// Client reaches every node's admin port, and Addr is that of this machine's node.
	Client *admin.Client
	Addr   string

	// Force does without this machine's node and its data_dir.
	Force bool
	// DisconnectClients ends the clients' connections instead of waiting until they have stopped.
	DisconnectClients bool

	// NodesOnly leaves the broker and systemd to the operator.
	NodesOnly bool
	Broker    Broker // what is empty is found out
	Running   doctor.RunningBroker
	// PrepareLogDirs makes the files of a stopped broker fit for use without a node.
	PrepareLogDirs func(ctx context.Context, dirs []string, removeFillers bool) error
}

// departure is one run of the command.
type departure struct {
	LeaveOptions
	record *record       // nil with NodesOnly
	state  leaving.State // as it was at the start, and from the decision on as it is stored

	admins map[int32]string   // of all nodes
	report *adopt.LeaveReport // nil if an earlier run has taken the decision
	untold map[int32]error    // the nodes that have not confirmed that they have left

	streams []string // LeaveReport.Streams at the last check
}

func (l *departure) self() int32 { return l.Config.Node.ID }

func (l *departure) machine() leaving.Machine {
	return leaving.Machine{DataDir: l.Config.DataDir, ConfigFile: l.ConfigFile}
}

// Leave returns nil when the nodes have left, and the broker serves a client.
func Leave(ctx context.Context, o LeaveOptions) error {
	if o.Config.Node.Witness {
		return errors.New("a witness has no broker to keep: run the command on a machine with a broker")
	}
	if !o.NodesOnly { // a container cannot write there, and its node refuses to serve two commands
		lock, err := lockMachine(o.ConfigFile)
		if err != nil {
			return err
		}
		defer lock.Close()
	}

	l := &departure{LeaveOptions: o}
	if err := l.readState(); err != nil {
		return err
	}
	if err := l.findBroker(ctx, l.state.Stage); err != nil {
		return err
	}

	var err error
	switch {
	case l.state.Stage == leaving.Left:
	case l.Force:
		err = l.decideAlone(ctx)
	default:
		err = l.decide(ctx, l.state.Stage)
	}
	if err != nil {
		return err
	}

	if err := l.finish(context.WithoutCancel(ctx)); err != nil {
		return fmt.Errorf("%w\nThe cluster has ended, and this broker has its records. Remove that cause, and run the command again", err)
	}
	return nil
}

// readState tolerates a damaged data_dir with Force. The other members then say whether another broker is kept.
func (l *departure) readState() error {
	state, err := l.machine().Read()
	if err != nil && !l.Force {
		return fmt.Errorf("%w\nIf data_dir is damaged, add --force", err)
	}
	if err != nil {
		state = leaving.State{Stage: leaving.Open}
	}
	if state.Stage != leaving.Open && state.Kept != l.self() {
		return fmt.Errorf("the broker of node %d is the one that is kept: run the command on that machine", state.Kept)
	}

	l.state = state
	l.admins = state.Admins
	return nil
}

// findBroker sets the record, unless the broker is the operator's job, or serves its clients already.
func (l *departure) findBroker(ctx context.Context, stage leaving.Stage) (err error) {
	l.record, err = readRecord(l.ConfigFile, leaveCommand)
	if l.record != nil && l.NodesOnly {
		l.record = nil
		return removeRecord(l.ConfigFile)
	}
	if l.record != nil {
		l.record.Unit = cmp.Or(l.Broker.Unit, l.record.Unit)
	}
	if err != nil || l.record != nil || l.NodesOnly {
		return err
	}

	private, err := privateListener(l.Config)
	if err != nil {
		return err
	}
	if stage == leaving.Left && (hasPort(l.Config.Listeners) || !hasPort([]configs.Listener{private})) {
		return nil
	}
	if l.Force && !hasPort([]configs.Listener{private}) {
		if err := l.startStoppedBroker(ctx); err != nil {
			return fmt.Errorf("nothing is changed: %w", err)
		}
	}
	b, err := l.Broker.complete([]configs.Listener{private})
	if err != nil {
		return fmt.Errorf("the broker at %s is not found, so nothing is changed: %w\nIf systemd does not run it, pass --nodes-only", private.Address(), err)
	}

	file, err := setup.OpenBrokerFile(b.File)
	if err != nil {
		return err
	}
	l.record = &record{Command: leaveCommand, Broker: b, WasInService: l.hasServedClients(file) && l.Config.Topics.Adopt == configs.AdoptAll && l.isFounder()}
	if err := l.checkBroker(ctx, file, stage); err != nil {
		return fmt.Errorf("nothing is changed: %w", err)
	}
	return nil
}

// checkBroker completes the record, and finds now what would otherwise fail when there is no way back.
func (l *departure) checkBroker(ctx context.Context, file *setup.BrokerFile, stage leaving.Stage) error {
	content, err := file.WithoutNode(l.Config, l.record.WasInService)
	if err != nil {
		return err
	}
	if l.record.LogDirs, err = l.logDirs(ctx); err != nil {
		return err
	}

	access, fits, err := l.Running.ClientConfig(l.Config)
	if err == nil && fits && stage == leaving.Open && !l.Force && l.Running.CommandConfig != "" {
		if err = newClient(access).try(ctx); err != nil {
			err = fmt.Errorf("%w; check --command-config, and lockstep status", err)
		}
	}
	for _, note := range setup.AdvertisedNotes(content, l.Config) {
		l.say("Take care: %s", note)
	}
	return err
}

func (l *departure) logDirs(ctx context.Context) ([]string, error) {
	access, err := privateAccess(l.Config)
	if err != nil {
		return nil, err
	}

	var dirs []string
	err = l.retry(ctx, firstNodesWithin, func() (err error) { // the broker may have just opened its port
		dirs, err = askLogDirs(ctx, access)
		return err
	})

	for _, dir := range dirs {
		if _, err := os.Stat(filepath.Join(dir, "meta.properties")); err != nil {
			return nil, fmt.Errorf("the broker's log directory is not visible here (%s): pass --nodes-only", err.Error())
		}
	}
	return dirs, err
}

// isFounder ignores raft.join, which the founder gets when its data_dir is replaced.
func (l *departure) isFounder() bool {
	cfg := l.Config
	cfg.Raft.Join = false
	return cfg.FoundsAlone()
}

// decide returns nil when this machine's node has left. Otherwise it tries to let the cluster serve again.
func (l *departure) decide(ctx context.Context, stage leaving.Stage) error {
	err := l.checkCluster(ctx, l.patience(stage), false)
	if err == nil && !l.confirm(ctx) {
		err = errDeclined
	}
	if err == nil && stage == leaving.Open {
		err = l.awaitReady(ctx)
	}
	if err != nil && stage == leaving.Open {
		return err
	}
	if err == nil {
		err = l.run(ctx,
			step{"", l.noteBroker},
			step{"Closing the nodes to clients.", l.closeWhenIdle},
			step{"Giving the broker the last records and committed offsets.", l.keepBroker})
	}
	if err == nil {
		return nil
	}

	reopened := l.reopen(context.WithoutCancel(ctx))
	if state, _ := leaving.Read(l.Config.DataDir); state.Stage == leaving.Left { // the response was lost
		return nil
	}
	if reopened != nil {
		return fmt.Errorf("%w\nNodes may still refuse clients: %w\nRun the command again", err, reopened)
	}
	if l.record != nil {
		err = errors.Join(err, removeRecord(l.ConfigFile))
	}
	return fmt.Errorf("%w\nThe cluster serves its clients as before", err)
}

// patience is how long to wait for the nodes.
func (l *departure) patience(stage leaving.Stage) time.Duration {
	if stage == leaving.Open && !hasRecord(l.ConfigFile) {
		return firstNodesWithin
	}
	return nodesWithin
}

func (l *departure) confirm(ctx context.Context) bool {
	l.say("The cluster ends for good, and only the broker of node %d is kept. Open transactions are aborted.", l.self())
	l.sayStreamsAdvice(l.streams)
	_ = l.withBroker(func(b *broker.Admin) error { // handBack says it again, and reports any error
		kept, err := standalone.Read(ctx, b)
		return errors.Join(err, l.sayReserved(ctx, kept))
	})
	l.sayChanges()
	if l.DisconnectClients {
		l.say("Clients that still run are disconnected. They may skip records, repeat them or stall, and a restart does not undo that.")
	} else {
		l.say("First, the command lists the clients, and waits until you have stopped them.")
	}
	return l.Confirm("Leave Lockstep now?")
}

func (l *departure) sayStreamsAdvice(groups []string) {
	if len(groups) > 0 {
		l.say("Take care: %s.", adopt.StreamsAdvice(groups))
	}
}

func (l *departure) sayChanges() {
	if l.record != nil {
		l.say("The command changes %q, and restarts %s.", l.record.File, l.record.Unit)
	}
	if l.Config.FloatingAddresses() != nil {
		l.say("The floating addresses end too, so the clients' host names must lead to this machine afterwards.")
	}
}

func (l *departure) noteBroker(context.Context) error {
	if l.record == nil {
		return nil
	}
	if l.report != nil {
		l.record.NoFillers = l.report.WithFillers == 0
	}
	return l.record.write(l.ConfigFile)
}

// finish is not interrupted, because nobody serves the clients meanwhile.
func (l *departure) finish(ctx context.Context) error {
	if err := l.readState(); err != nil {
		return err
	}

	steps := []step{{"", l.noteBroker}, {"Stopping the nodes, and giving the topics their own configs.", l.stopNodes}}
	if l.record != nil {
		steps = append(steps, l.brokerSteps()...)
	} else if l.NodesOnly {
		steps = append(steps, step{"", l.releaseBrokers})
	}
	if err := l.run(ctx, steps...); err != nil {
		return err
	}

	if l.report != nil && l.report.Again > 0 {
		l.say("The broker will deliver up to %d records again that share groups have acknowledged.", l.report.Again)
	}
	l.say("The nodes have left their cluster, and do not start again.")
	return l.tellAgain(ctx)
}

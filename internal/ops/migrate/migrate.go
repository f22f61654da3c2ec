package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/status"
	"lockstep/internal/node/firstwrite"
	"lockstep/internal/ops/cutoff"
	"lockstep/internal/ops/doctor"
	"lockstep/internal/ops/nodeunit"
	"lockstep/internal/ops/setup"
	"lockstep/internal/sys/finding"
)

// servedWithin is how long a node that is ready may take to serve the client.
const servedWithin = 30 * time.Second

// A drop-in of the node's unit.
const (
	conditionName = "migration.conf"
	conditionText = `# Written by lockstep migrate, which removes this file at its end. The node starts only if the broker has made room for it.
[Service]
ExecCondition=+%s
`
)

// Options are the choices of lockstep migrate.
type Options struct {
	Console
	// Node is nil if its folder is gone. Only a migration that has changed the broker's file can continue then.
	Node *setup.FirstNode
	// Config is that of the installed node, or of Node.
	Config     configs.Config
	ConfigFile string

	Broker  Broker // what is empty is found out
	Running doctor.RunningBroker
	// Show prints findings, and fails if one is an error.
	Show func([]doctor.Finding) error

	// Closing names the broker's listeners that may end.
	Closing []string

	// ApplyProtections is for a node that has a cluster. GiveUp names the protections that it need not enforce.
	ApplyProtections bool
	GiveUp           []string

	DryRun  bool
	Timeout time.Duration // from the restart until a client is served
}

// migration is one run of the command.
type migration struct {
	Options
	access broker.Config // at the clients' port
	client client
	record *record // nil until the checks have passed

	checked   time.Time
	restarted bool // systemd may have been told to stop the broker
}

// Migrate returns nil when a client is served by the node, or after the checks of a dry run.
func Migrate(ctx context.Context, o Options) (err error) {
	m := &migration{Options: o}
	if m.access, _, err = o.Running.ClientConfig(o.Config); err != nil {
		return err
	}
	m.client = newClient(m.access)

	if !o.DryRun {
		lock, err := lockMachine(o.ConfigFile)
		if err != nil {
			return err
		}
		defer lock.Close()
	}
	if m.record, err = readRecord(o.ConfigFile, migrateCommand); err != nil {
		return err
	}
	if m.record != nil {
		return m.resume(ctx)
	}
	return m.begin(ctx)
}

func (m *migration) begin(ctx context.Context) error {
	if inUse, err := m.hasCluster(); err != nil {
		return err
	} else if inUse {
		return m.maintain(ctx)
	}
	if m.ApplyProtections {
		return errors.New("--apply-protections is for a node that has a cluster: leave it out, because a migration keeps the protections by itself")
	}
	if err := m.check(ctx); err != nil {
		return err
	}
	if m.DryRun {
		m.say("This was a dry run, so nothing is installed or restarted.")
		return nil
	}
	if !m.Confirm("Restart the broker now?") {
		return errDeclined
	}

	return m.finish(ctx, m.run(ctx,
		step{"Installing the node.", m.install},
		step{"", m.noteBroker},
		step{"", m.enableNode},
		step{"Restarting the broker. Clients pause now.", m.restart},
		step{"Waiting for the broker and the node.", m.awaitServed}))
}

// resume continues after a kill or a reboot. The broker's file shows how far the earlier run came.
func (m *migration) resume(ctx context.Context) error {
	m.record.Unit = cmp.Or(m.Broker.Unit, m.record.Unit)
	m.Broker = m.record.Broker
	file, err := setup.OpenBrokerFile(m.record.File)
	switch {
	case err != nil:
		return err
	case m.DryRun:
		m.say("An earlier run has not finished. Without --dry-run, the command continues it.")
		return nil
	case !file.IsMigrated() && !m.service().IsGuarded(), hasPort(m.Config.Listeners):
		m.say("An earlier run has not finished, so the migration begins again.")
		if err := m.rollBack(context.WithoutCancel(ctx)); errors.Is(err, errWritten) {
			return errors.Join(m.forget(), m.maintain(ctx))
		} else if err != nil {
			return err
		}
		m.record = nil
		return m.begin(ctx)
	}

	m.restarted = true
	return m.finish(ctx, m.run(ctx,
		step{"Continuing an earlier run, which has changed the broker's file.", m.startAgain},
		step{"Waiting for the broker and the node.", m.awaitServed}))
}

func (m *migration) startAgain(context.Context) error {
	if err := m.guard(m.service()); err != nil {
		return err
	}
	return m.newRestart(nodeunit.Names(m.Config)).start()
}

func (m *migration) service() setup.BrokerService { return m.Broker.service(m.ConfigFile) }

// newRestart takes the units that start before the broker.
func (m *migration) newRestart(first []string) restart {
	return restart{Console: m.Console, record: m.record, configFile: m.ConfigFile, node: m.Config, first: first}
}

func (m *migration) units() []string {
	return append([]string{m.record.Unit}, nodeunit.Names(m.Config)...)
}

func (m *migration) install(ctx context.Context) error {
	if err := m.Node.Install(); err != nil {
		return err
	}
	if err := release(m.service()); err != nil { // the guard of an earlier cluster would move the broker too early
		return err
	}
	if err := m.setStateAside(); err != nil {
		return err
	}
	return m.checkAgain(ctx)
}

// noteBroker writes the record. Nothing before it needs to be undone.
func (m *migration) noteBroker(ctx context.Context) error {
	topics, err := ownConfigs(ctx, m.access)
	if err != nil {
		return err
	}
	if err := firstwrite.Create(m.Config.DataDir); err != nil {
		return err
	}

	m.record = &record{Command: migrateCommand, Broker: m.Broker, Topics: topics}
	return m.record.write(m.ConfigFile)
}

func (m *migration) enableNode(context.Context) error {
	if err := setup.NodeDropIn(m.ConfigFile, conditionName).Write(fmt.Sprintf(conditionText, m.service().MigratedCondition())); err != nil {
		return err
	}
	if err := order(m.service()); err != nil {
		return err
	}
	if err := control("enable", nodeunit.Names(m.Config)...); err != nil {
		return err
	}

	syscall.Sync() // systemctl does not fsync its links, and a power cut must not keep the broker's new file without them
	return nil
}

func (m *migration) restart(ctx context.Context) error {
	r := m.newRestart(nodeunit.Names(m.Config))
	r.whileStopped = m.changeFile
	r.aroundStop = func(stop func() error) error {
		return m.cutOff(ctx, func() error {
			m.restarted = true
			return stop()
		})
	}
	return r.do(ctx)
}

// cutOff stops the broker while no client reaches it.
func (m *migration) cutOff(ctx context.Context, stop func() error) error {
	b, err := cutoff.Find(ctx, m.Config.Listeners, 0)
	if err != nil { // the checks have refused unless the restart is safe without it
		return m.withoutCutOff(ctx, err, stop)
	}
	defer b.Close()
	return b.Stop(ctx, stop)
}

func (m *migration) withoutCutOff(ctx context.Context, why error, stop func() error) error {
	if errors.Is(why, cutoff.ErrNotNeeded) {
		return stop()
	}

	own := broker.NewAdmin(m.access)
	active, err := doctor.ProducersAtRisk(ctx, own)
	if err = errors.Join(err, own.Close()); err != nil || len(active) > 0 {
		return fmt.Errorf("the clients cannot be cut off (%s), and transactional producers may be active: remove that cause, or stop them", why.Error())
	}
	return stop()
}

func (m *migration) changeFile(context.Context) error {
	file, err := setup.OpenBrokerFile(m.record.File)
	if err != nil {
		return err
	}
	content, err := m.Node.Migrated(file)
	if err != nil {
		return err
	}
	if err := file.Replace(content, true); err != nil {
		return err
	}
	return m.guard(m.service())
}

// awaitServed asks the client only when the node is ready, because the old broker may still have the port.
func (m *migration) awaitServed(ctx context.Context) error {
	node, err := admin.OwnClient(m.Config.Admin)
	if err != nil {
		return err
	}
	defer node.Close()

	var st status.Cluster
	began := time.Now()
	err = m.awaitUnits(ctx, m.Timeout, m.units(), func(ctx context.Context) string {
		if st, _, err = node.Status(ctx, m.Config.Admin.Listen); err != nil {
			return "the node has not started yet"
		}
		_, err := node.Ready(ctx, m.Config.Admin.Listen, false)
		return whyNotReady(&st, err == nil, time.Since(began) > explainAfter)
	})
	if err != nil {
		return err
	}
	if err := m.awaitUnits(ctx, servedWithin, m.units(), m.client.pending); err != nil {
		return err
	}

	if st.Unadopted > 0 {
		m.say("Take care: %d topics are not adopted, so their clients wait. lockstep adopt says why.", st.Unadopted)
	}
	return nil
}

// explainAfter is the wait from which the node's own findings are shown. They sound alarming, but are normal during a start.
const explainAfter = time.Minute

// whyNotReady does not wait for a topic that cannot be adopted, which holds up only its own clients.
func whyNotReady(st *status.Cluster, isReady, explain bool) string {
	takesOver := slices.ContainsFunc(st.Findings, func(f finding.Finding) bool { return f.Kind == finding.TakingOver })
	switch shown := st.Shown(); {
	case isReady && (!takesOver || st.Unadopted > 0):
		return ""
	case explain && len(shown) > 0:
		return shown[0].What
	case takesOver:
		return "the node is taking over the broker's topics"
	}
	return "the broker and the node are starting"
}

// finish ends a run whose steps have returned failure.
func (m *migration) finish(ctx context.Context, failure error) error {
	if failure != nil {
		return m.undo(context.WithoutCancel(ctx), failure)
	}

	if err := firstwrite.Remove(m.Config.DataDir); err != nil {
		return err
	}
	if err := m.forget(); err != nil {
		return fmt.Errorf("the node serves the clients, but the migration has not finished: %w; run the command again", err)
	}

	m.say("The node serves the clients on the broker's old port. A client was tried at %s.", m.client.Addr)
	if len(m.Config.Raft.Peers) > 1 {
		m.say("Check your applications. Then start the other machines, as lockstep init has printed.")
	}
	return nil
}

// forget removes the node's condition, and then the record.
func (m *migration) forget() error {
	if err := setup.NodeDropIn(m.ConfigFile, conditionName).Remove(); err != nil {
		return err
	}
	if err := reloadUnits(); err != nil {
		return err
	}
	return removeRecord(m.ConfigFile)
}

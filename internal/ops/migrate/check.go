package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/internal/ops/cutoff"
	"lockstep/internal/ops/doctor"
	"lockstep/internal/ops/setup"
	"lockstep/internal/sys/progress"
)

// checkAgainAfter is the age from which the checks are repeated before the restart, so that the node has little left to read.
const checkAgainAfter = 30 * time.Second

// isDone reports whether the node has a cluster already. It fails if that cluster does not serve the client.
func (m *migration) isDone(ctx context.Context) (bool, error) {
	if inUse, err := m.hasCluster(); err != nil || !inUse {
		return false, err
	}
	if hasPort(m.Config.Listeners) {
		return true, fmt.Errorf("the broker has the clients' port, but %s has the state of a cluster, so nothing is changed. If the broker's file "+
			"was overwritten, run lockstep init install with --broker-config, and restart the broker. If you have left that cluster, move the contents of that directory away", m.Config.DataDir)
	}
	if err := m.client.try(ctx); err != nil {
		return true, fmt.Errorf("the migration has finished earlier, but %w; lockstep status says why", err)
	}

	m.say("The migration has finished earlier, and the node serves the clients at %s.", m.client.Addr)
	return true, nil
}

// check examines the machine and the broker, reads the records ahead, and prints what the command will do.
func (m *migration) check(ctx context.Context) (err error) {
	if m.Node == nil {
		return errors.New("the folder of node 1 is not found: run lockstep init first, or name that folder")
	}
	if !hasPort(m.Config.Listeners) {
		return errors.New("no Kafka process listens on the node's ports, so nothing is changed: start the broker, and run the command as root. " +
			"If the broker has restarted with Lockstep's lines already, run systemctl enable --now lockstep")
	}
	if m.Broker, err = m.Broker.complete(m.Config.Listeners); err != nil {
		return err
	}
	if err := checkInstalled(nodeUnits(m.Config)); err != nil {
		return err
	}
	file, err := setup.OpenBrokerFile(m.Broker.File)
	if err != nil {
		return err
	}
	if _, err := m.Node.Migrated(file); err != nil {
		return err
	}

	m.say("Checking the broker, and reading its records. Clients are not affected.")
	found, err := m.examine(ctx)
	if err != nil {
		return err
	}
	if err := m.Show(slices.DeleteFunc(slices.Clone(found), isFine)); err != nil {
		return err
	}
	if err := m.checkClient(ctx); err != nil {
		return err
	}

	m.printPlan(file, found)
	return nil
}

func checkInstalled(names []string) error {
	units, err := showUnits(names...)
	if i := slices.IndexFunc(units, func(u unitState) bool { return u.missing }); i >= 0 {
		return fmt.Errorf("%s is missing or masked, so nothing is changed: install the package, as docs/start/install.md shows", units[i].name)
	}
	return err
}

func isFine(f doctor.Finding) bool {
	return f.Severity == doctor.OK || f.Check == doctor.OpenFilesCheck
}

func (m *migration) examine(ctx context.Context) ([]doctor.Finding, error) {
	cfg, err := m.Node.ConfigToCheck()
	if err != nil {
		return nil, err
	}

	running := m.Running
	running.DryRun, running.WillCutOff = m.DryRun, true
	running.CutOff = func(ctx context.Context) error {
		b, err := cutoff.Find(ctx, cfg.Listeners, 0)
		if err == nil {
			b.Close()
		}
		return err
	}
	found, err := running.ExamineBeforeMove(ctx, cfg, m.access, m.Progress)
	m.checked = time.Now()
	return found, err
}

// checkAgain repeats the checks if the operator took a while to answer. Only errors are news.
func (m *migration) checkAgain(ctx context.Context) error {
	if time.Since(m.checked) < checkAgainAfter {
		return nil
	}

	m.say("Reading the records that were written meanwhile.")
	found, err := m.examine(ctx)
	if err != nil {
		return err
	}
	return m.Show(slices.DeleteFunc(found, func(f doctor.Finding) bool { return f.Severity != doctor.Error }))
}

// checkClient finds out what the client can do now, because no more may be demanded of the node.
func (m *migration) checkClient(ctx context.Context) error {
	if err := m.client.try(ctx); err != nil {
		return fmt.Errorf("%w; nothing is changed: pass the properties of a super user as --command-config", err)
	}
	topics, err := ownConfigs(ctx, m.access)
	if err != nil {
		return err
	}

	if len(topics) > 0 {
		m.client = m.client.reading(ctx, slices.Min(slices.Collect(maps.Keys(topics))))
	} else if marker, exists := m.Config.NewClusterFile(); !exists && len(m.Config.Raft.Peers) > 1 {
		return fmt.Errorf("the broker has no topics, so the node would wait for the other machines, and nothing is changed: create a topic, "+
			"or the empty file %s", marker)
	}
	return nil
}

func (m *migration) printPlan(file *setup.BrokerFile, found []doctor.Finding) {
	var pause time.Duration
	for _, f := range found {
		pause += f.Pause
	}

	for _, note := range m.Node.Notes(file) {
		m.say("Take care: %s", note)
	}
	m.say("\nThe command adds Lockstep's lines to %q, restarts %s, and starts the node on the broker's old port.", file.Path, m.Broker.Unit)
	m.say("Clients pause for as long as the broker takes to restart, and for about %s more.", progress.Estimate((pause + fixedPause).Seconds()))
}

// fixedPause is what the cut-off and the node's first election add to the pause, whatever the broker holds.
const fixedPause = 5 * time.Second

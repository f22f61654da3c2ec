package migrate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/adopt/standalone"
	"lockstep/internal/broker"
	"lockstep/internal/ops/nodeunit"
	"lockstep/internal/ops/setup"
)

var errWritten = errors.New("clients may have written through the node, so the migration is not rolled back")

// undo returns the error of a run that has failed, with what became of the broker.
func (m *migration) undo(ctx context.Context, failure error) error {
	if m.record == nil {
		return fmt.Errorf("%w\nThe broker was not touched", failure)
	}

	if errors.Is(failure, errStillRuns) {
		m.restarted = false // a second attempt would fail too
	}
	m.say("Rolling back: %v", failure)
	switch err := m.rollBack(ctx); {
	case errors.Is(err, errWritten):
		return fmt.Errorf("%w\n%w: lockstep status shows whether the node serves; run this command again to finish", failure, err)
	case err != nil:
		return fmt.Errorf("%w\nThe rollback has not finished: %w; remove that cause, and run this command again", failure, err)
	}
	return fmt.Errorf("%w\nThe migration is rolled back, and the broker serves its clients as before", failure)
}

// rollBack may be repeated from any point. It changes nothing that lasts unless the node has had no write.
func (m *migration) rollBack(ctx context.Context) error {
	if err := m.stopUnusedNode(); err != nil {
		return err
	}
	if err := m.restoreBroker(ctx); err != nil {
		return err
	}
	if err := control("disable --now", nodeunit.Names(m.Config)...); err != nil {
		return err
	}
	if err := m.awaitUnits(ctx, m.Timeout, []string{m.record.Unit}, m.client.pending); err != nil {
		return err
	}
	m.restarted = false

	if err := m.restoreConfigs(ctx); err != nil {
		return err
	}
	if err := m.setStateAside(); err != nil {
		return err
	}
	return m.forget()
}

// stopUnusedNode looks twice, because only a stopped node's answer is final, and a node in use must not be stopped for it.
func (m *migration) stopUnusedNode() error {
	if inUse, err := m.hasCluster(); err != nil {
		return err
	} else if inUse {
		return errWritten
	}

	if err := control("stop", nodeUnit); err != nil {
		return err
	}
	if inUse, err := m.hasCluster(); err != nil || inUse {
		return errors.Join(errWritten, err, launch("start", nodeUnit))
	}
	return nil
}

// restoreBroker does not stop a broker that still serves its clients.
func (m *migration) restoreBroker(ctx context.Context) error {
	r := m.newRestart(nil)
	r.whileStopped = m.restoreFile
	if m.restarted || !hasPort(m.Config.Listeners) {
		return r.do(ctx)
	}

	if err := m.restoreFile(ctx); err != nil {
		return err
	}
	return r.start()
}

// restoreFile removes the guard first, which would add the lines again at a boot.
func (m *migration) restoreFile(context.Context) error {
	if err := release(m.service()); err != nil {
		return err
	}
	file, err := setup.OpenBrokerFile(m.record.File)
	if err != nil {
		return err
	}
	content, err := file.Restored(m.Config)
	if err != nil {
		return err
	}
	return file.Replace(content, false)
}

// ownConfigs returns the configs that are set on each of the broker's topics, except for the internal ones.
func ownConfigs(ctx context.Context, bc broker.Config) (configs map[string]map[string]string, err error) {
	own := broker.NewAdmin(bc)
	defer func() { err = errors.Join(err, own.Close()) }()

	names, err := own.UserTopicNames(ctx)
	if err == nil {
		configs, err = own.OwnTopicConfigs(ctx, names)
	}
	if err != nil {
		return nil, fmt.Errorf("read the topics' configs at %s: %s", bc.BootstrapServer, err.Error())
	}
	return configs, nil
}

// restoreConfigs undoes what the node has set on the topics that it has adopted, and on the broker.
func (m *migration) restoreConfigs(ctx context.Context) (err error) {
	if member, err := m.wasMember(); err != nil || !member {
		return err
	}
	current, err := ownConfigs(ctx, m.access)
	if err != nil {
		return err
	}
	own := broker.NewAdmin(m.access)
	defer func() { err = errors.Join(err, own.Close()) }()

	for _, name := range slices.Sorted(maps.Keys(current)) {
		before, noted := m.record.Topics[name]
		switch {
		case !broker.HasPermissive(current[name]):
		case !noted:
			m.say("Take care: the topic %s was created during the restart, and keeps the node's configs. Set its own with kafka-configs.sh.", name)
		default:
			if err := own.AlterConfig(ctx, kmsg.ConfigResourceTypeTopic, name, configChanges(current[name], before)); err != nil {
				return fmt.Errorf("give the topic %s its own configs: %w", name, err)
			}
		}
	}
	return errors.Join(own.RestoreVerification(ctx), standalone.Forget(ctx, own))
}

// configChanges returns what turns one set of configs into another. A nil value deletes a config.
func configChanges(from, to map[string]string) map[string]*string {
	changes := make(map[string]*string)
	for name := range from {
		changes[name] = nil
	}
	for name, value := range to {
		changes[name] = &value
	}
	return changes
}

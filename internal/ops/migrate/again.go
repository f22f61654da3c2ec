package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"lockstep/configs"
	"lockstep/internal/ops/setup"
)

// maintain is the command on a machine whose node has a cluster. It adds the guard and the order if they are missing, gives the
// broker's file its lines back, and says who has the clients' port.
func (m *migration) maintain(ctx context.Context) error {
	if len(m.GiveUp) > 0 && !m.ApplyProtections {
		m.say("--give-up has no effect here without --apply-protections.")
	}
	m.say("The node has a cluster already, so there is nothing to migrate.")
	if m.Config.Node.Witness {
		return nil
	}
	isBypassed := hasPort(m.Config.Listeners)
	if isBypassed && !isEnabled(nodeUnit) {
		return m.brokerHasPort()
	}

	s, err := m.findService(ctx)
	if err != nil {
		return fmt.Errorf("the broker is not found, so nothing is changed: %w", err)
	}
	if m.ApplyProtections {
		return m.applyProtections(s)
	}
	if m.DryRun {
		return m.describe(s, isBypassed)
	}
	if err := m.secure(s); err != nil {
		return err
	}

	if isBypassed {
		return fmt.Errorf("the broker has the clients' port, so clients bypass the node, and the cluster does not have their writes.\n"+
			"Run systemctl restart %s %s. Then lockstep status names the topics that were written meanwhile", s.Unit, nodeUnit)
	}
	return m.checkServed(ctx, s)
}

// brokerHasPort is the error for a node that has had writes, and whose broker serves the clients itself.
func (m *migration) brokerHasPort() error {
	return fmt.Errorf("the broker has the clients' port, although the node has a cluster in %s, so nothing is changed.\n"+
		"If the node is to serve the clients, run systemctl enable lockstep, and this command again.\n"+
		"If you have left Lockstep with release 1.3.0 or earlier, the node's files are outdated: move them out of that directory", m.Config.DataDir)
}

func (m *migration) findService(ctx context.Context) (setup.BrokerService, error) {
	b, err := findOwnBroker(m.Broker, m.Config, m.ConfigFile)
	if err != nil || b.LogDirs != nil {
		return b.service(m.ConfigFile), err
	}

	access, err := privateAccess(m.Config)
	if err == nil {
		b.LogDirs, _ = askLogDirs(ctx, access) // a stopped broker does not tell them
	}
	return b.service(m.ConfigFile), err
}

func (m *migration) describe(s setup.BrokerService, isBypassed bool) error {
	file, err := setup.OpenBrokerFile(s.File)
	if err != nil {
		return err
	}

	if isBypassed {
		m.say("The broker has the clients' port, so clients bypass the node.")
	}
	if s.NeedsGuard(m.Config) && !file.IsBehind(m.Config) {
		m.say("%q has lost Lockstep's lines. Without --dry-run, the command adds them again.", s.File)
	}
	if !s.IsOrdered() || s.NeedsGuard(m.Config) && !s.IsGuarded() {
		m.say("Without --dry-run, the command adds Lockstep's drop-ins to %s. It restarts nothing.", s.Unit)
	}
	return nil
}

// secure restarts nothing. The guard comes first, because it must not wait for the operator to remove an opposite order.
func (m *migration) secure(s setup.BrokerService) error {
	if s.NeedsGuard(m.Config) {
		if err := m.guard(s); err != nil {
			return err
		}
		m.say("%s adds Lockstep's lines to %q whenever they are missing at its start.", s.Unit, s.File)
	}

	if err := order(s); err != nil {
		return err
	}
	m.say("Services that are ordered after %s are also ordered after the node.", s.Unit)
	if units, _ := showUnits(s.Unit); len(units) == 1 && units[0].active == "active" { // otherwise it starts with the broker
		return launch("start", s.StopUnit())
	}
	return nil
}

// guard installs the guard, and applies it now.
func (m *migration) guard(s setup.BrokerService) error {
	if err := s.Guard(m.Config, m.Node); err != nil {
		return err
	}
	if err := reloadUnits(); err != nil {
		return err
	}
	units, err := showUnits(s.Unit)
	if err != nil {
		return err
	}
	if len(units) != 1 || !units[0].isGuarded {
		return fmt.Errorf("systemd has not loaded the guard of %[1]s, so another tool could let clients bypass the node: systemctl cat %[1]s shows "+
			"whether a later drop-in resets ExecStartPre; Lockstep needs systemd %[2]d or later", s.Unit, oldestSystemd)
	}

	changed, err := s.KeepPrivate(m.Config)
	if changed && err == nil {
		m.say("%q had lost Lockstep's lines, and has them again.", s.File)
	}
	return err
}

func (m *migration) checkServed(ctx context.Context, s setup.BrokerService) error {
	private, err := privateListener(m.Config)
	if err != nil {
		return err
	}
	if whyClosed(private.Address()) != "" {
		return fmt.Errorf("the broker does not listen at %s, so this node serves no records: unless it is starting, run systemctl restart %s", private.Address(), s.Unit)
	}

	if _, fits, _ := m.Running.ClientConfig(m.Config); !fits { // Migrate has read it
		m.say("No client was tried, because that needs --command-config.")
		return nil
	}
	if err := m.client.try(ctx); err != nil {
		return fmt.Errorf("%w; lockstep status says why", err)
	}
	m.say("The node serves the clients. A client was tried at %s.", m.client.Addr)
	return nil
}

// findOwnBroker returns the broker of an installed node, even if it is stopped. What given names is kept.
func findOwnBroker(given Broker, cfg configs.Config, configFile string) (b Broker, err error) {
	private, err := privateListener(cfg)
	if err != nil {
		return b, err
	}
	known, err := storedBroker(given.Unit, configFile)
	if err != nil {
		return b, err
	}

	b = Broker{Unit: cmp.Or(given.Unit, known.Unit), File: cmp.Or(given.File, known.File), LogDirs: known.LogDirs}
	if ports := append([]configs.Listener{private}, cfg.Listeners...); hasPort(ports) {
		found, err := given.complete(ports)
		if err == nil && found.Unit != known.Unit { // what is stored belongs to another broker
			return found, nil
		}
		if err == nil && b.File != "" {
			if err := checkSameFile(found.File, b.File); err != nil {
				return b, err
			}
		}
		return b.complete(ports)
	}

	if b.Unit == "" || b.File == "" {
		return b, errors.New("it does not run: name its unit with --unit, and its file with --broker-config")
	}
	units, err := showUnits(b.Unit)
	if err != nil {
		return b, err
	}
	if len(units) != 1 || units[0].missing {
		return b, fmt.Errorf("there is no unit %s: name the broker's with --unit", b.Unit)
	}
	b.Unit = units[0].name
	b.File, err = filepath.Abs(b.File)
	return b, err
}

// checkSameFile leaves the choice to the operator, because the unit may generate the running broker's file from the stored one.
func checkSameFile(running, stored string) error {
	a, errRunning := os.Stat(running)
	b, errStored := os.Stat(stored)
	if errRunning == nil && errStored == nil && os.SameFile(a, b) {
		return nil
	}
	return fmt.Errorf("it runs with %q, and its file was %q: name the one that must have Lockstep's lines with --broker-config", running, stored)
}

// storedBroker returns what this machine has stored of the broker of a unit. Without a unit, it returns the only broker, or the one
// whose unit is enabled. The result is empty if there is none.
func storedBroker(unit, configFile string) (Broker, error) {
	all, err := setup.BrokerServices(configFile)
	if err != nil {
		return Broker{}, err
	}

	earlier := setup.EarlierBrokerUnit(configFile) // release 1.4.0 stored nothing else of its broker
	isOnly := len(all) == 1 && earlier == ""

	var found []Broker
	for _, s := range all {
		isNamed := strings.TrimSuffix(unit, ".service")+".service" == s.Unit
		if isNamed || unit == "" && (isOnly || isEnabled(s.Unit)) {
			found = append(found, Broker{Unit: s.Unit, File: s.File, LogDirs: s.LogDirs})
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case unit == "" && len(found) == 0:
		return Broker{Unit: earlier}, nil
	}
	return Broker{}, nil
}

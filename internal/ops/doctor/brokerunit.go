package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/prometheus/procfs"

	"lockstep/configs"
	"lockstep/internal/adopt/leaving"
	"lockstep/internal/ops/cutoff"
	"lockstep/internal/ops/setup"
	"lockstep/internal/sys/shell"
)

const (
	brokerFileName = "broker's file"
	brokerUnitName = "broker's unit"

	toolsPage = "docs/start/systemd.md#tools-that-write-serverproperties"
)

// localBroker is what this machine shows of the node's broker. Only root sees the broker's process.
type localBroker struct {
	node configs.Config
	// service has no unit if Lockstep has stored none, and no file if the broker is not found at all.
	service setup.BrokerService
	file    *setup.BrokerFile // nil if this user cannot read it

	hasClientsPort bool
	isInUnit       bool
}

// findLocalBroker returns nil unless the node is installed, and has a cluster.
func findLocalBroker(cfg configs.Config, configFile string) *localBroker {
	state, _ := leaving.Machine{DataDir: cfg.DataDir, ConfigFile: configFile}.Read() // only root and the node's user can read it
	if configFile == "" || cfg.Node.Witness || neverStarted(cfg.DataDir) || state.Stage == leaving.Left {
		return nil
	}

	b := &localBroker{node: cfg, service: setup.BrokerService{ConfigFile: configFile}}
	pid, err := cutoff.Process(cfg.Listeners)
	b.hasClientsPort = err == nil
	if !b.hasClientsPort {
		pid, _ = brokerProcess(cfg.Broker.BootstrapServer) // 0 if it is stopped
	}
	if pid != 0 {
		b.service.File, _ = cutoff.PropertiesFile(pid) // some command lines do not show it
	}

	stored, _ := setup.BrokerServices(configFile) // the advice for a missing one leads to that error
	if i := slices.IndexFunc(stored, func(s setup.BrokerService) bool { return s.File == b.service.File }); i >= 0 {
		b.service = stored[i]
	} else if b.service.File == "" && len(stored) == 1 {
		b.service = stored[0]
	}

	b.isInUnit = b.service.Unit != "" || setup.EarlierBrokerUnit(configFile) != "" || pid != 0 && isInService(pid)
	b.file, _ = setup.OpenBrokerFile(b.service.File)
	return b
}

// isInService reports whether a system service of systemd runs a process.
func isInService(pid int) bool {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return false
	}
	cgroups, _ := process.Cgroups() // a process that has ended is in none
	isService := func(c procfs.Cgroup) bool { return strings.HasSuffix(c.Path, ".service") }
	isOfUser := func(c procfs.Cgroup) bool { return strings.Contains(c.Path, "/user.slice/") }
	return slices.ContainsFunc(cgroups, isService) && !slices.ContainsFunc(cgroups, isOfUser)
}

// FindBypass reports a broker on this machine that has the clients' port, or whose file has lost Lockstep's lines, or has a protection
// that the node does not enforce.
func FindBypass(cfg configs.Config, configFile string) []Finding {
	if b := findLocalBroker(cfg, configFile); b != nil {
		return append(b.bypassFindings(), b.protectionFindings()...)
	}
	return nil
}

// ExamineBrokerUnit is FindBypass, and also reports what is missing from the broker's unit.
func ExamineBrokerUnit(cfg configs.Config, configFile string) []Finding {
	if b := findLocalBroker(cfg, configFile); b != nil {
		return slices.Concat(b.bypassFindings(), b.protectionFindings(), b.unitFindings())
	}
	return nil
}

func (b *localBroker) bypassFindings() (found []Finding) {
	if b.hasClientsPort {
		found = append(found, Finding{Check: "clients' port", Severity: Error, What: "Kafka has the port of this machine's node",
			Why:  "clients bypass the node, so their writes are not replicated or backed up, and they get outdated committed offsets",
			Next: "run sudo lockstep migrate, and then restart the broker and the node"})
	}
	if b.file == nil || b.file.IsBehind(b.node) || !b.service.NeedsGuard(b.node) {
		return found
	}

	lost := Finding{Check: brokerFileName, Severity: Error, What: shell.Quote(b.file.Path) + " has lost Lockstep's lines",
		Why:  "with this file the broker does not start behind its node: it fails, or clients reach it directly",
		Next: "run sudo lockstep migrate, which adds them now and at each start of the broker: " + toolsPage}
	if b.service.IsGuarded() {
		lost.Severity = Warning
		lost.Why = "another tool has written the file; " + b.service.Unit + " adds the lines again before the broker starts"
		lost.Next = "if that tool restarts the broker whenever the file differs, add the lines to its template: " + toolsPage
	}
	return append(found, lost)
}

// protectionFindings looks at the file, which shows what Lockstep's lines override, and what the next start will bring.
func (b *localBroker) protectionFindings() (found []Finding) {
	if b.file == nil {
		return nil
	}

	v := b.service.JudgeProtections(b.file, b.node)
	for _, name := range slices.Sorted(maps.Keys(v.Added)) {
		found = append(found, b.unenforced(Error, name, v.Added[name]+" The broker will not start with this file."))
	}
	for _, name := range slices.Sorted(maps.Keys(v.Earlier)) {
		found = append(found, b.unenforced(Warning, name, v.Earlier[name]))
	}
	return found
}

func (b *localBroker) unenforced(severity Severity, name, why string) Finding {
	return Finding{Check: brokerFileName, Severity: severity, What: fmt.Sprintf("the broker has the protection %q, and the node does not enforce it", name),
		Why: why, Next: setup.ProtectionAdvice}
}

func (b *localBroker) unitFindings() []Finding {
	if !b.isInUnit {
		return nil
	}

	var why []string
	if b.service.NeedsGuard(b.node) && !b.service.IsGuarded() {
		why = append(why, "if another tool writes the broker's file, clients can bypass the node")
	}
	if !b.service.IsOrdered() {
		why = append(why, "a shutdown stops the node before the services that are ordered after the broker, which can lose their last records")
	}
	if why == nil {
		return []Finding{{Check: brokerUnitName, Severity: OK, What: b.service.Unit + " has Lockstep's drop-ins"}}
	}

	next := "run sudo lockstep migrate, which adds them and restarts nothing"
	if b.service.File == "" {
		next += "; while the broker is stopped, pass its server.properties as --broker-config"
	}
	return []Finding{{Check: brokerUnitName, Severity: Warning, What: "the broker's unit does not have Lockstep's drop-ins", Why: strings.Join(why, "; "), Next: next}}
}

package setup

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/ops/kafkaconf"
)

// The guard is a drop-in of the broker's unit that runs KeepPrivate before each start.
const (
	// guardName sorts last, so that the guard runs after the commands that write the broker's file, and no other drop-in resets it.
	guardName = "zz-lockstep-guard.conf"
	// The plus sign lifts the unit's User= and its restrictions of the file system. The command gets the unit's environment, which the
	// broker's user may control. It therefore runs no shell and no other program that would obey variables such as LD_PRELOAD.
	guardText = `# Written by lockstep migrate, and removed by lockstep leave --keep-this-broker. If another tool has written the broker's file,
# Lockstep's lines are added again. The broker does not start without them, because clients would then bypass the node.
# If Lockstep is gone from this machine, delete this file, and run systemctl daemon-reload.
[Service]
ExecStartPre=+%s
`

	linesSuffix = ".properties"
	linesHead   = "# Lockstep's lines, as the broker's file had them at the broker's last start. To change them, edit that file.\n"
)

// errLinesLost means that only the node's folder has the lines for the broker's file.
var errLinesLost = errors.New("this machine has no copy of Lockstep's lines: bring the node's folder back from lockstep-cluster, and run " +
	"lockstep migrate FOLDER; on another node than the first, run lockstep init install FOLDER --broker-config FILE before lockstep migrate")

func (s BrokerService) guardPath() string { return s.unitPath(s.Unit+".d", guardName) }

// IsGuarded reports whether Guard has finished.
func (s BrokerService) IsGuarded() bool {
	return exists(s.guardPath()) && exists(s.stored(linesSuffix))
}

// NeedsGuard is false for a broker that Install has prepared, whose file is beside the node's and belongs to no other tool. It is also
// false if the operator has configured the node by hand, with a broker that other machines can reach.
func (s BrokerService) NeedsGuard(node configs.Config) bool {
	if filepath.Dir(s.File) == filepath.Dir(s.ConfigFile) || !kafkaconf.IsLoopback(looseEndpoint(node.Broker.BootstrapServer).Host) {
		return false
	}
	f, err := OpenBrokerFile(s.File)
	if err != nil || f.IsMigrated() || s.IsGuarded() {
		return true
	}
	return !f.ServesNode(node) || f.whyOpen(node) == ""
}

// MigratedCondition is a unit's command that succeeds once the broker is certain to start with Lockstep's lines. The guard's drop-in
// contains the comment that it looks for.
func (s BrokerService) MigratedCondition() string {
	return CommandLine("/bin/grep", "-qsF", blockBegin, s.File, s.guardPath())
}

// Guard stores Lockstep's lines, and lets the broker's unit add them before each start. first may be nil.
func (s BrokerService) Guard(node configs.Config, first *FirstNode) error {
	lines, err := s.findLines(node, first)
	if err != nil {
		return err
	}

	command := CommandLine(s.program(), "broker-unit", "guard", "--config", s.ConfigFile, s.Unit)
	if err := apply([]change{s.storing(lines), s.record(), publicFile(s.guardPath(), fmt.Sprintf(guardText, command))}, 0o755); err != nil {
		return err
	}
	return s.RecordRunning(node)
}

// findLines prefers the latest source, because the operator may have changed the lines.
func (s BrokerService) findLines(node configs.Config, first *FirstNode) (kafkaconf.Properties, error) {
	f, err := OpenBrokerFile(s.File)
	if err != nil {
		return nil, err
	}

	isPrivate := f.whyOpen(node) == ""
	switch {
	case isPrivate && f.lines() != nil:
		return f.lines(), nil
	case exists(s.stored(linesSuffix)):
		return kafkaconf.Read(s.stored(linesSuffix))
	case isPrivate && f.ServesNode(node): // its template has the lines, without their comments
		return f.unmarkedLines(node), nil
	case first != nil:
		return first.lines()
	case node.Broker.SecurityProtocol == configs.ProtocolPlaintext:
		return plaintextLines(node), nil
	}
	return nil, errLinesLost
}

// plaintextLines are the lines of a broker without logins, which follow from the node's configuration.
func plaintextLines(node configs.Config) kafkaconf.Properties {
	at := looseEndpoint(node.Broker.BootstrapServer)
	lines := maps.Clone(singleBroker)
	lines.SetListeners([]kafkaconf.Listener{{Name: configs.ProtocolPlaintext, Protocol: configs.ProtocolPlaintext, Bound: at, Advertised: at}})
	lines["inter.broker.listener.name"] = configs.ProtocolPlaintext
	return lines
}

// storing keeps the lines from other users, because they may have the node's password.
func (s BrokerService) storing(lines kafkaconf.Properties) change {
	text := linesHead + strings.Join(formatLines(lines, false), "\n") + "\n"
	return change{path: s.stored(linesSuffix), data: []byte(text), mode: 0o600, uid: -1, gid: -1}
}

// IsPrivate is what can be checked without the node's configuration: the file has Lockstep's lines, and its listeners are on loopback.
func (s BrokerService) IsPrivate() bool {
	f, err := OpenBrokerFile(s.File)
	return err == nil && f.IsMigrated() && f.whyOpen(configs.Config{}) == ""
}

// KeepPrivate returns nil only if the broker's file now keeps the broker behind its node. It leaves a file alone that does so
// already, and stores that file's lines for the next time.
func (s BrokerService) KeepPrivate(node configs.Config) (changed bool, err error) {
	f, err := OpenBrokerFile(s.File)
	if err != nil {
		return false, err
	}
	if f.IsBehind(node) {
		if lines := f.lines(); lines != nil && !isInPlace(s.storing(lines)) {
			_ = apply([]change{s.storing(lines)}, 0o755) // a full disk must not stop a broker whose file is right
		}
		return false, nil
	}

	stored, err := kafkaconf.Read(s.stored(linesSuffix))
	if err != nil {
		return false, err
	}
	changed, err = s.addLines(f, stored, node)
	if err != nil && f.listenersHaveVariable() { // the error may quote what root has resolved
		return false, fmt.Errorf("%s cannot get Lockstep's lines, and its listeners have a config provider's variable: write them without it", f.Path)
	}
	return changed, err
}

func (s BrokerService) addLines(f *BrokerFile, stored kafkaconf.Properties, node configs.Config) (changed bool, err error) {
	content, err := editBrokerFile(f.raw, f.updated(stored, node), node)
	if err != nil {
		return false, fmt.Errorf("%s: %w", f.Path, err)
	}
	if err := f.checkNothingRevealed(content, stored); err != nil {
		return false, err
	}
	if why := whyOpen(resolvedSettings(content), node); why != "" {
		return false, fmt.Errorf("with the lines in %s, %s: correct them", s.stored(linesSuffix), why)
	}
	return true, f.Replace(content, false)
}

// checkNothingRevealed fails if content has a new listener that may come from a config provider. The guard resolves those as root, for
// a file that the broker's user may be able to write and read.
func (f *BrokerFile) checkNothingRevealed(content []byte, stored kafkaconf.Properties) error {
	entries, _ := kafkaconf.Parse(content) // editBrokerFile has parsed it
	future := kafkaconf.Collect(entries)

	isNew := func(key string) bool { return future[key] != stored[key] }
	if f.listenersHaveVariable() && slices.ContainsFunc(listenerKeys, isNew) {
		return fmt.Errorf("%s: the controller's listener has changed, and the listeners have a config provider's variable: write them without it", f.Path)
	}
	return nil
}

// listenersHaveVariable looks at the lines outside Lockstep's block. A file that cannot be parsed has no resolved value either.
func (f *BrokerFile) listenersHaveVariable() bool {
	own, _ := withoutBlock(f.raw)
	entries, _ := kafkaconf.Parse(own)
	return slices.ContainsFunc(entries, func(e kafkaconf.Entry) bool {
		return slices.Contains(listenerKeys, e.Key) && strings.Contains(e.Value, "${")
	})
}

// updated returns the stored lines with what has changed in the file since. A tool that sets one setting changes its last line,
// which may be Lockstep's.
func (f *BrokerFile) updated(stored kafkaconf.Properties, node configs.Config) kafkaconf.Properties {
	lines := maps.Clone(stored)
	if lines["super.users"] != "" { // a super user whom the tool has removed must not return
		others := slices.DeleteFunc(kafkaconf.Split(f.settings["super.users"], ";"), func(name string) bool { return name == "User:"+node.Broker.SASL.Username })
		lines["super.users"] = withSuperUser(strings.Join(others, ";"), node.Broker.SASL.Username)
	}

	for key, value := range f.lines() {
		if key != "super.users" && !slices.Contains(addressKeys, key) {
			lines[key] = value
		}
	}
	return lines
}

// lines returns the settings between Lockstep's two comments, or nil.
func (f *BrokerFile) lines() kafkaconf.Properties {
	marks := blockMark.FindAllIndex(f.raw, -1)
	if len(marks) != 2 {
		return nil
	}
	entries, _ := kafkaconf.Parse(f.raw[marks[0][1]:marks[1][0]]) // the whole file has been parsed
	lines := kafkaconf.Collect(entries)
	if lines[kafkaconf.KeyListeners] == "" {
		return nil
	}

	for _, key := range addressKeys { // a later line overrides them
		if value, isSet := f.settings[key]; isSet {
			lines[key] = value
		}
	}
	return lines
}

func (f *BrokerFile) unmarkedLines(node configs.Config) kafkaconf.Properties {
	lines := maps.Clone(f.settings)
	maps.DeleteFunc(lines, func(key, value string) bool {
		if key == "super.users" {
			return node.Broker.SASL.Username == ""
		}
		return !isLocksteps(key, value, nil, node)
	})
	return lines
}

// IsBehind reports whether a broker with this file would be reached only through the node.
func (f *BrokerFile) IsBehind(node configs.Config) bool {
	return f.whyOpen(node) == "" && (f.IsMigrated() || f.ServesNode(node))
}

// ServesNode reports whether the file has a listener at the port of broker.bootstrap_server.
func (f *BrokerFile) ServesNode(node configs.Config) bool {
	clients, _, _ := resolvedSettings(f.raw).Listeners() // whyOpen reports an error
	port := looseEndpoint(node.Broker.BootstrapServer).Port
	return slices.ContainsFunc(clients, func(l kafkaconf.Listener) bool { return l.Bound.Port == port })
}

// whyOpen says how clients would reach a broker with this file directly. It returns "" if they would not.
func (f *BrokerFile) whyOpen(node configs.Config) string {
	return whyOpen(resolvedSettings(f.raw), node)
}

func whyOpen(settings kafkaconf.Properties, node configs.Config) string {
	clients, _, err := settings.Listeners()
	if err != nil {
		return "the listeners cannot be read (" + err.Error() + ")"
	}

	isPrivate := func(at kafkaconf.Endpoint) bool {
		return kafkaconf.IsLoopback(at.Host) && !slices.ContainsFunc(node.Listeners, func(l configs.Listener) bool { return l.Port == at.Port })
	}
	for _, l := range clients {
		if !isPrivate(l.Bound) {
			return fmt.Sprintf("the listener %s is at %s", l.Name, l.Bound)
		}
		if l.Advertised.Port != 0 && !isPrivate(l.Advertised) {
			return fmt.Sprintf("the listener %s is advertised as %s", l.Name, l.Advertised)
		}
	}
	return ""
}

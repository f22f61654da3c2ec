package setup

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/internal/adopt/protections"
	"lockstep/internal/sys/durable"
	"lockstep/internal/sys/smallfile"
)

// servicesDir is beside the node's configuration. It is not in data_dir, because the node's user must not choose which file root
// edits.
const servicesDir = "brokers"

// systemd stops units in the reverse order of their start. The node must start before the broker, so that whatever starts after the
// broker finds the node. But it must also stop before the broker. A third unit therefore stops it early.
const (
	orderName = "lockstep-order.conf"
	orderText = `# Written by Lockstep. What starts after this broker also starts after its node, and stops before it.
[Unit]
After=lockstep.service
Wants=%s
`
	stopUnitText = `# Written by Lockstep. If the node and its broker stop together, as at a shutdown, the node stops after the services that are ordered
# after the broker, and before the broker. It can then transfer its leadership while the broker still responds.
[Unit]
Description=Lockstep, stops the node before its broker
After=%[1]s
PartOf=%[1]s

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/true
ExecStop=-%[2]s
TimeoutStopSec=15min
`
	// defaultOrderName is the package's drop-in that orders the node after defaultOrderUnit. A file of that name in /etc hides it.
	defaultOrderName = "after-kafka.conf"
	defaultOrderUnit = "kafka.service"
	defaultOrderText = "# Written by Lockstep. It hides the package's file of this name, because the node starts before kafka.service.\n"

	// Up to release 1.4.0, these ordered the node after a migrated broker, and after one that Install had prepared.
	earlierOrderName  = "after-broker.conf"
	earlierOrderLines = "# A stop of the machine stops the node first, so that it hands over its leaderships.\nBefore=lockstep.service\n"
)

// BrokerService is a broker that systemd runs behind this machine's node. It is stored, so that commands find a stopped broker.
type BrokerService struct {
	Unit    string   `json:"unit"`
	File    string   `json:"file"`
	LogDirs []string `json:"log_dirs,omitempty"`

	// ConfigFile is the node's.
	ConfigFile string `json:"-"`
}

// BrokerServices returns the stored brokers. After an exchange there are two, and only one of their units is enabled.
func BrokerServices(configFile string) (all []BrokerService, err error) {
	dir := filepath.Join(filepath.Dir(configFile), servicesDir)
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	for _, e := range entries {
		unit, isService := strings.CutSuffix(e.Name(), ".json")
		if !isService {
			continue
		}
		s, err := ReadBrokerService(configFile, unit)
		if err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	return all, nil
}

// ReadBrokerService returns the stored broker of a unit.
func ReadBrokerService(configFile, unit string) (BrokerService, error) {
	s := BrokerService{Unit: unit, ConfigFile: configFile}
	path := s.stored(".json")
	raw, err := smallfile.Read(path)
	if err != nil {
		return s, err
	}

	if json.Unmarshal(raw, &s) != nil || s.Unit != unit || !filepath.IsAbs(s.File) {
		return s, fmt.Errorf("%s is damaged: delete it, and run lockstep migrate with --unit and --broker-config", path)
	}
	return s, nil
}

func (s BrokerService) stored(suffix string) string {
	return filepath.Join(filepath.Dir(s.ConfigFile), servicesDir, s.Unit+suffix)
}

func (s BrokerService) root() string { return filepath.Dir(filepath.Dir(filepath.Dir(s.ConfigFile))) }

func (s BrokerService) unitPath(names ...string) string {
	return filepath.Join(s.root(), "etc/systemd/system", filepath.Join(names...))
}

func publicFile(path, text string) change {
	return change{path: path, data: []byte(text), mode: 0o644, uid: -1, gid: -1}
}

func (s BrokerService) record() change {
	raw, _ := json.MarshalIndent(s, "", "  ") // it has only strings
	return publicFile(s.stored(".json"), string(raw)+"\n")
}

// StopUnit is the unit that stops the node before this broker.
func (s BrokerService) StopUnit() string {
	return "lockstep-stop-" + strings.ReplaceAll(s.Unit, "@", "-")
}

// program returns lockstep as the first word of a unit's command. systemd finds the bare name in the usual directories, also after
// the package has replaced a program that was installed by hand.
func (s BrokerService) program() string {
	node, _ := readUnit(s.root(), "lockstep") // without it, the usual directories remain
	if node == nil {
		return "lockstep"
	}
	program, _, _ := strings.Cut(node.setting("ExecStart").value(), " ")
	dir, isLockstep := strings.CutSuffix(program, "/lockstep")
	if !isLockstep || !plainPath.MatchString(dir) || slices.Contains([]string{"/usr/local/bin", "/usr/bin"}, dir) {
		return "lockstep"
	}
	return program
}

// CommandLine quotes the words of a unit's command, in which systemd also expands variables.
func CommandLine(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = strings.ReplaceAll(UnitWord(word), "$", "$$")
	}
	return strings.Join(quoted, " ")
}

// hidingDefaultOrder returns nothing for a unit that the package's order does not name.
func (s BrokerService) hidingDefaultOrder() []change {
	if s.Unit != defaultOrderUnit {
		return nil
	}
	return []change{NodeDropIn(s.ConfigFile, defaultOrderName).change(defaultOrderText)}
}

// ordering returns the files that start the node before the broker.
func (s BrokerService) ordering() []change {
	stop := CommandLine(s.program(), "broker-unit", "stop-node", s.Unit)
	return append(s.hidingDefaultOrder(), s.record(),
		publicFile(s.unitPath(s.StopUnit()), fmt.Sprintf(stopUnitText, s.Unit, stop)),
		publicFile(s.unitPath(s.Unit+".d", orderName), fmt.Sprintf(orderText, s.StopUnit())))
}

// RemoveOppositeOrder removes whatever Lockstep has written to start the node after the broker.
func (s BrokerService) RemoveOppositeOrder() error {
	changes := s.hidingDefaultOrder()
	text, _ := os.ReadFile(s.unitPath(s.Unit)) // only a unit that Install has written matters
	if edited := bytes.Replace(text, []byte(earlierOrderLines), nil, 1); len(edited) < len(text) {
		changes = append(changes, publicFile(s.unitPath(s.Unit), string(edited)))
	}
	if err := apply(changes, 0o755); err != nil {
		return err
	}
	return removeAll(NodeDropIn(s.ConfigFile, earlierOrderName).path)
}

// EarlierBrokerUnit returns the unit that release 1.4.0 has migrated on this machine, or "".
func EarlierBrokerUnit(configFile string) string {
	text, _ := os.ReadFile(NodeDropIn(configFile, earlierOrderName).path) // most machines have none
	return (&unit{files: []unitPart{{text: text}}}).setting("After").value()
}

// Order starts the node before the broker. No unit may demand the opposite, because systemd would break that cycle at each boot by
// starting only one of the two.
func (s BrokerService) Order() error { return apply(s.ordering(), 0o755) }

// IsOrdered reports whether Order has finished.
func (s BrokerService) IsOrdered() bool { return exists(s.unitPath(s.Unit+".d", orderName)) }

// Release undoes Guard and Order. A crash leaves a unit that starts.
func (s BrokerService) Release() error {
	paths := []string{s.guardPath(), s.unitPath(s.Unit+".d", orderName), s.unitPath(s.StopUnit()), NodeDropIn(s.ConfigFile, earlierOrderName).path}
	for _, c := range s.hidingDefaultOrder() {
		paths = append(paths, c.path)
	}
	if err := removeAll(append(paths, s.stored(linesSuffix), s.stored(protectionsSuffix), s.stored(".json"))...); err != nil {
		return err
	}

	_ = os.Remove(s.unitPath(s.Unit + ".d")) // it fails if the operator has drop-ins there
	return protections.RemoveRefusal(s.ConfigFile)
}

// removeAll removes those of the files that exist, durably and in this order.
func removeAll(paths ...string) error {
	for _, path := range paths {
		if !exists(path) {
			continue
		}
		if err := durable.Remove(path); err != nil {
			return err
		}
	}
	return nil
}

package setup

import (
	"cmp"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/adopt/protections"
	"lockstep/internal/ops/kafkaconf"
)

// ownProgram is a variable, so that a test can install a later program. Without it, every file counts as changed.
var ownProgram, _ = os.Executable()

var environmentFile = regexp.MustCompile(`(?m)^[ \t]*EnvironmentFile[ \t]*=[ \t]*-?(.*\S)`)

// firstRecord stands in for the record that releases up to 1.5.0 did not write. The guard's first look may be the very restart that
// adds a protection, so a file that has changed since the upgrade is judged against its copy from the migration.
func (f *BrokerFile) firstRecord(java kafkaconf.Properties, node configs.Config) protections.Record {
	if !protections.ChangedSince(ownProgram, f.Path) {
		return f.compared(java, node).Protections()
	}

	copies := f.copies()
	if len(copies) == 0 {
		return brokersettings.Broker{Java: java}.Protections()
	}
	latest := slices.MaxFunc(slices.Collect(maps.Keys(copies)), func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) })
	return (&BrokerFile{raw: copies[latest]}).compared(java, node).Protections()
}

// earlierJava returns the options that the broker had at the upgrade. They are unknown once a file that may set them has changed.
func (s BrokerService) earlierJava(now kafkaconf.Properties) kafkaconf.Properties {
	paths := []string{now.JavaSecurityFile()}
	if u, _ := readUnit(s.root(), strings.TrimSuffix(s.Unit, ".service")); u != nil { // a generated unit has no file to compare
		for _, part := range u.files {
			paths = append(paths, part.path)
			for _, match := range environmentFile.FindAllSubmatch(part.text, -1) {
				paths = append(paths, string(match[1]))
			}
		}
	}
	if protections.ChangedSince(ownProgram, paths...) {
		return nil
	}
	return now
}

// RecordRunning gives a running broker a record if it has none. A stopped broker gets one from RecordStarting.
func (s BrokerService) RecordRunning(node configs.Config) error {
	if java := runningJava(s.File); java != nil {
		return s.recordFirst(java, node)
	}
	return nil
}

// RecordStarting is RecordRunning in the environment of the broker's unit. It precedes KeepPrivate, which may change the file.
func (s BrokerService) RecordStarting(node configs.Config) error {
	return s.recordFirst(s.earlierJava(kafkaconf.JavaProperties(kafkaconf.Here())), node)
}

func (s BrokerService) recordFirst(java kafkaconf.Properties, node configs.Config) error {
	f, err := OpenBrokerFile(s.File)
	if err != nil || exists(s.stored(protectionsSuffix)) {
		return err
	}
	return f.firstRecord(java, node).Write(s.stored(protectionsSuffix))
}

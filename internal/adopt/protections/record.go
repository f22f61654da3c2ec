// Package protections applies brokersettings.Compare for the life of a cluster. A Record tells the protections that were added to
// a broker from those that it had all along, and a Watch keeps clients from a node that does not enforce an added one.
//
// Only an added protection stops a broker or a node. Releases up to 1.5.0 did not store what the operator had given up, so an
// upgrade would otherwise stop a cluster in which nothing has changed. So would an operator who relaxes a setting of the node.
package protections

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/sys/durable"
	"lockstep/internal/sys/smallfile"
)

// Record has the protections with which a broker has been accepted, as brokersettings.Broker.Protections returns them. It is nil
// until the broker has been seen once.
type Record map[string]string

// ReadRecord returns nil for a missing file. Beside an error it returns an empty record, for which every protection is an added one.
func ReadRecord(path string) (Record, error) {
	raw, err := smallfile.Read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // a nil record has a meaning
	}
	if err != nil {
		return Record{}, err
	}

	var r Record
	if json.Unmarshal(raw, &r) != nil || r == nil {
		return Record{}, fmt.Errorf("%s is damaged", path)
	}
	return r, nil
}

// Write replaces the file in one step.
func (r Record) Write(path string) error {
	raw, _ := json.MarshalIndent(r, "", "  ") // it has only strings
	return durable.WriteFile(path, append(raw, '\n'))
}

// Verdict divides the protections that a node does not enforce.
type Verdict struct {
	// Added are those that the broker has gained since the record. Earlier are the others.
	Added, Earlier brokersettings.Losses
	// Next is the record of this broker, without what was added.
	Next Record
}

// Judge compares a broker with its node.
func (r Record) Judge(b brokersettings.Broker, node configs.Config) Verdict {
	v := Verdict{Earlier: brokersettings.Compare(b, node), Next: b.Protections()}
	if r != nil {
		v.Added, v.Next = b.AddedSince(r, node)
	}
	maps.DeleteFunc(v.Earlier, func(name, _ string) bool { return v.Added[name] != "" })
	return v
}

// Equal reports whether storing other in place of r would change nothing.
func (r Record) Equal(other Record) bool { return r != nil && maps.Equal(r, other) }

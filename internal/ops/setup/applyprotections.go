package setup

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/adopt/protections"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/ops/yamlfile"
	"lockstep/internal/sys/smallfile"
)

// ProtectionUpdate is an edit of the node's files, after which the node enforces the protections in its broker's file.
type ProtectionUpdate struct {
	Sets    []string // key=value; empty if nothing is to be done
	changes []change
	config  string // the node's file
}

// PlanProtections fails if a protection remains that no setting of the node enforces, unless it is given up.
func (s BrokerService) PlanProtections(givenUp []string) (u ProtectionUpdate, err error) {
	node, errNode := configs.Read(s.ConfigFile, nil, nil)
	f, errFile := OpenBrokerFile(s.File)
	if err := errors.Join(errNode, errFile); err != nil {
		return u, err
	}
	if more := slices.DeleteFunc(slices.Clone(givenUp), func(name string) bool { return slices.Contains(node.Broker.GivenUp, name) }); len(more) > 0 {
		node.Broker.GivenUp = append(node.Broker.GivenUp, more...)
		u.Sets = append(u.Sets, givenUpKey+"="+strings.Join(node.Broker.GivenUp, ","))
	}

	java := runningJava(f.Path)
	if java == nil {
		java = protections.ReadRefusal(s.ConfigFile).Java
	}
	b := f.compared(java, node)
	known, _ := s.accepted(f, java, node)
	lost := brokersettings.Compare(b, node)
	sets := brokersettings.NodeSettings(b, node)
	maps.Copy(lost, known.Judge(b, node).Added) // only the record shows a closed port
	for _, name := range slices.Sorted(maps.Keys(sets)) {
		if lost[name] == "" {
			continue
		}
		if name == brokersettings.KeyClientAuth {
			if err := u.trustClients(b, node, filepath.Dir(s.ConfigFile)); err != nil {
				lost[name] += fmt.Sprintf(" This command cannot do that: %v.", err)
				continue
			}
		}
		u.Sets = append(u.Sets, sets[name])
		delete(lost, name)
	}
	if err := lost.Check(nil); err != nil {
		return u, err
	}
	u.config = s.ConfigFile
	return u, u.planConfig(s.ConfigFile)
}

// trustClients gives the node the CAs of the broker's truststore, unless it has some.
func (u *ProtectionUpdate) trustClients(b brokersettings.Broker, node configs.Config, dir string) error {
	i := slices.IndexFunc(node.Listeners, configs.Listener.Encrypted) // or else nothing would ask for certificates
	l := node.Listeners[i]
	if b.Settings[keyAuthorizer] != "" && !l.Authenticated() && !node.Broker.ClientCertificates.Enabled() {
		return errors.New("the ACLs need the names in the certificates, so follow docs/operating/security.md#clients-with-certificates")
	}
	if node.SSL.CAFile != "" {
		return nil
	}

	if i := slices.IndexFunc(b.Listeners, func(own configs.Listener) bool { return own.Port == l.Port }); i >= 0 {
		l = b.Listeners[i]
	}
	trusted, err := kafkaconf.Properties(b.Settings).Of(l.Name).Trusted()
	if err != nil {
		return err
	}
	if len(trusted) == 0 {
		return errors.New("the broker has no truststore")
	}

	var text []byte
	for _, c := range trusted {
		text = append(text, certificatePEM(c.Raw)...)
	}
	path := filepath.Join(dir, clientsCA)
	u.changes = append(u.changes, publicFile(path, string(text)))
	u.Sets = append(u.Sets, "ssl.ca_file="+path)
	return nil
}

func (u *ProtectionUpdate) planConfig(path string) error {
	if _, err := configs.Read(path, u.Sets, nil); err != nil || u.Sets == nil {
		return err
	}

	config, err := smallfile.Read(path)
	for _, set := range u.Sets {
		key, text, _ := strings.Cut(set, "=")
		value := &yaml.Node{Kind: yaml.ScalarNode, Value: text}
		if key == givenUpKey {
			value = yamlfile.List(strings.Split(text, ",")...)
		}
		if err == nil {
			config, err = yamlfile.WithValue(config, key, value, "")
		}
	}
	if err != nil {
		return err
	}

	replace, err := replacing(path, config)
	u.changes = append(u.changes, replace...)
	return err
}

// Write makes all of the changes or none. The node needs a restart afterwards.
func (u ProtectionUpdate) Write() error {
	if err := apply(u.changes, 0o755); err != nil {
		return err
	}
	return protections.RemoveRefusal(u.config) // it may be from the unit of an exchanged broker, which never starts again
}

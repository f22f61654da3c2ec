package container

import (
	"maps"
	"slices"
)

// RollbackFile is the name of RollbackCompose's result in the first machine's folder.
const RollbackFile = "compose.back.yaml"

// needsRollbackFile reports whether a rollback needs an extra Compose file. It does if Docker deletes the old container, or if a container
// created from the user's files alone would not find the records or would format them again.
func (b *Broker) needsRollbackFile(m Migration) bool {
	if len(b.ComposeFiles) == 0 {
		return b.docker.autoRemove
	}

	words := slices.Concat(b.startCommand())
	anonymous := slices.ContainsFunc(m.Storage.keptMounts, func(kept Mount) bool { return kept.anonymous })
	byHostname := m.Storage.pinnedLogDirs != "" && b.Hostname == "" && !b.HostNetwork && b.variablesFor(keyLogDirs) == nil
	return byHostname || anonymous && m.Storage.copiedDirs != nil || !slices.Equal(words, makeFormatRepeatable(words, m.ClusterID))
}

// RollbackCompose returns the Compose file with which the broker finds its records after a rollback, or nil if none is needed.
func (b *Broker) RollbackCompose(m Migration) ([]byte, error) {
	if !b.needsRollbackFile(m) {
		return nil, nil
	}

	p := b.newProject(Node{})
	s := &service{Environment: environment{}}
	if len(b.ComposeFiles) == 0 {
		b.defineService(p, s)
		s.Options = maps.Clone(s.Options)
		s.Options["container_name"] = b.Service
		if !b.HostNetwork {
			s.Networks = b.Networks
			s.Ports = append([]Port{}, b.Ports...)
		}
	}
	p.Services = map[string]*service{b.Service: s}
	delete(p.Volumes, nodeVolume)

	if m.Storage.pinnedLogDirs != "" && !b.HostNetwork {
		s.Hostname = oldHostname
	}
	words := makeFormatRepeatable(slices.Concat(b.startCommand()), m.ClusterID)
	s.Entrypoint = words[:1]
	s.Command = words[1:]

	m.Storage.copiedDirs = nil // move.sh copies these directories back into the container
	m.mountStorage(p, s)
	return encodeEscaped(fileHeader+"# After a failed migration, the broker finds its records only with this file.\n", p)
}

package container

import (
	"maps"
	"slices"
)

// BackFile is in the first machine's folder if Back returns one.
const BackFile = "compose.back.yaml"

// needsBack reports whether a new container of the user's own files would differ from the old one in more than its records.
func (b *Broker) needsBack(m Move) bool {
	if len(b.Files) == 0 {
		return b.running.autoRemove
	}

	words := slices.Concat(b.start())
	anonymous := slices.ContainsFunc(m.Records.kept, func(kept Mount) bool { return kept.anonymous })
	byHostname := m.Records.pinned != "" && b.Hostname == "" && !b.HostNetwork && b.variables(keyLogDirs) == nil
	return byHostname || anonymous && m.Records.copied != nil || !slices.Equal(words, formatOnce(words, m.ClusterID))
}

// Back returns the Compose file with which the broker finds its records after a failed move, nil if it needs none.
func (b *Broker) Back(m Move) ([]byte, error) {
	if !b.needsBack(m) {
		return nil, nil
	}

	p := b.newProject(Node{})
	s := &service{Environment: environment{}}
	if len(b.Files) == 0 {
		b.describe(p, s)
		s.Options = maps.Clone(s.Options)
		s.Options["container_name"] = b.Service
		if !b.HostNetwork {
			s.Networks = b.Networks
			s.Ports = append([]Port{}, b.Ports...)
		}
	}
	p.Services = map[string]*service{b.Service: s}
	delete(p.Volumes, nodeVolume)

	if m.Records.pinned != "" && !b.HostNetwork {
		s.Hostname = oldHostname
	}
	words := formatOnce(slices.Concat(b.start()), m.ClusterID)
	s.Entrypoint, s.Command = words[:1], words[1:]

	m.Records.copied = nil // they go back into the container
	m.keepRecords(p, s)
	return encode(fileHead+"# After a move that failed, the broker finds its records only with this file.\n", p)
}

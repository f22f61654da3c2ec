package container

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// ExchangeCompose returns the YAML document that exchange.sh appends to the first machine's Compose file. It replaces the broker's
// service with an empty Kafka, and keeps the old volumes.
func (b *Broker) ExchangeCompose(m Migration) ([]byte, error) {
	s, err := b.emptyBrokerService(m.Broker)
	if err != nil {
		return nil, err
	}
	// Keep JMX only if its options name no file. The new container would not have the file, and dropping only the options would leave
	// JMX without authentication.
	if options := b.Env["KAFKA_JMX_OPTS"]; !strings.Contains(options, "/") {
		for name, value := range map[string]string{"KAFKA_JMX_PORT": cmp.Or(b.Env["KAFKA_JMX_PORT"], b.Env["JMX_PORT"]), "KAFKA_JMX_OPTS": options} {
			if value != "" {
				s.Environment[name] = &value
				s.Environment["KAFKA_JMX_HOSTNAME"] = new(cmp.Or(b.Env["KAFKA_JMX_HOSTNAME"], b.Service))
			}
		}
	}
	img := cmp.Or(b.emptyBrokerFamily(m.Broker.Image), apache)
	words := slices.Concat(img.entrypoint, img.command)
	if m.Broker.Image == "" {
		words = slices.Concat(b.startCommand())
	}
	s.Entrypoint = words[:1]
	s.Command = words[1:]
	if !b.HostNetwork {
		s.Command = words
		s.addRelay(m)
	}
	health := map[string]any{"test": []string{"CMD", "bash", "-c", fmt.Sprintf("exec 3<>/dev/tcp/%s/%d", m.Broker.Address.Host, m.Broker.Address.Port)},
		"interval": "5s", "start_period": "180s"} // the old health check may need the old image's tools
	changes := map[string]any{"image": s.Image, "stop_grace_period": s.StopGrace, "entrypoint": s.Entrypoint, "command": s.Command,
		"environment": overrideTag(s.Environment), "volumes": overrideTag(s.Volumes), "healthcheck": overrideTag(health), "depends_on": overrideTag(b.dependencyOnNode())}
	for _, key := range []string{"build", "pull_policy", "platform", "user", "working_dir", "links", "env_file", "volumes_from", "configs", "secrets", "read_only"} {
		changes[key] = resetTag()
	}
	if s.GroupAdd != nil {
		changes["group_add"] = overrideTag(s.GroupAdd)
	}
	for i, mount := range s.Volumes {
		if mount.Source == brokerVolume { // the user's project may have a volume with this name
			s.Volumes[i].Source = "lockstep-" + brokerVolume
		}
	}

	services := map[string]any{b.Service: changes}
	if b.sharesLogDir(m.Broker) {
		node := &service{Environment: environment{}}
		node.mountLogDir("lockstep-" + brokerVolume)
		services[NodeService] = node
	}
	document := map[string]any{"services": services, "volumes": map[string]resource{"lockstep-" + brokerVolume: {}}}
	if configs := s.logToStdout(img); configs != nil {
		document["configs"] = configs
		changes["configs"] = overrideTag(s.Options["configs"])
	}
	if !b.hasLogOptions && !b.OtherLogDriver {
		changes["logging"] = overrideTag(s.Options["logging"])
	}
	return encodeEscaped(exchangeHeader, document)
}

// exchangeMark is the first line of the appended document.
const (
	exchangeMark   = "--- # lockstep exchange"
	exchangeHeader = "\n" + exchangeMark + "\n# The new broker. The old broker keeps its volumes: delete this document to get it back.\n"
)

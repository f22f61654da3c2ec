package node

import (
	"fmt"
	"maps"
	"strings"
	"time"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/topicdefaults"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/words"
	"lockstep/proxy"
)

// Overrides implements proxy.BrokerSettings.
func (b brokerSettings) Overrides(v *proxy.View) map[string]proxy.Override {
	all := othersSettings(b.defaults.State(), v.Coordinator)
	maps.Copy(all, b.fixed)
	return all
}

// othersSettings returns the effective cluster-wide settings that differ from the local broker's.
func othersSettings(s *topicdefaults.State, coordinator int32) map[string]proxy.Override {
	all := make(map[string]proxy.Override)
	for name, value := range s.Merged { // the cluster-wide values; Own has those of the local broker
		if strings.HasPrefix(name, "group.") && !strings.HasPrefix(name, "group.share.") { // these come from the coordinator's broker
			value = s.Nodes[coordinator][name]
			if value == "" {
				continue
			}
		}
		if s.Own == nil || value == s.Own[name] {
			continue
		}
		for behind, value := range synonyms.SettingsBehind(name, value) {
			all[behind] = proxy.Override{Value: value}
		}
	}
	if s.DeletionDisabled {
		all[synonyms.DeleteTopicEnable] = proxy.Override{Value: new("false"), Fixed: true}
	}
	return all
}

// privateSettings describe the broker's own addresses, listeners and stores. Clients see them without a value.
var privateSettings = []string{
	"advertised.host.name", "advertised.port", "host.name", "port", "zookeeper.connect",
	"control.plane.listener.name", "controller.listener.names", "controller.quorum.bootstrap.servers", "controller.quorum.voters",
	"early.start.listeners", "inter.broker.listener.name", "max.connections.per.ip.overrides",
	"ssl.keystore.location", "ssl.truststore.location",
}

// fixedSettings returns the Kafka broker settings whose values come from the node's configuration or code, not from the broker.
func fixedSettings(cfg configs.Config) map[string]proxy.Override {
	all := make(map[string]proxy.Override)
	for name, value := range map[string]any{
		"node.id":                        cfg.Node.ID,
		"broker.id":                      cfg.Node.ID,
		"broker.rack":                    cfg.Node.Rack,
		"listeners":                      strings.Join(words.Each(cfg.Listeners), ","),
		"advertised.listeners":           strings.Join(words.Each(cfg.AdvertisedListeners), ","),
		"listener.security.protocol.map": protocolMap(cfg.Listeners),
		"ssl.client.auth":                cfg.SSL.ClientAuth,

		"auto.create.topics.enable": cfg.Topics.AutoCreateTopicsEnable,
		"connections.max.idle.ms":   cfg.Limits.IdleTimeout.Milliseconds(),
		"max.connections":           cfg.Limits.MaxConnections,
		"queued.max.request.bytes":  int64(cfg.Limits.MaxInflightBytes),
		"socket.request.max.bytes":  int64(cfg.Limits.MaxFrameBytes),

		"auto.leader.rebalance.enable":              true,
		"group.consumer.assignors":                  "uniform,range",
		"group.consumer.migration.policy":           "bidirectional",
		"group.coordinator.rebalance.protocols":     "classic,consumer,share",
		"group.share.assignors":                     "simple",
		"group.share.enable":                        true,
		"max.incremental.fetch.session.cache.slots": cfg.Limits.MaxConnections, // one session per connection
		"offset.metadata.max.bytes":                 consumers.MaxOffsetMetadata,
		"producer.id.expiration.ms":                 fsm.ProducerExpiryMs,
		"remote.log.storage.system.enable":          false,
		broker.Verification:                         true, // the node verifies transactional batches instead of the broker
	} {
		o := proxy.Override{Fixed: true}
		if text := fmt.Sprint(value); text != "" {
			o.Value = &text
		}
		all[name] = o
	}
	if every := cfg.Topics.RetentionCheckInterval; every > 0 {
		all[synonyms.RetentionCheckInterval] = proxy.Override{Value: new(fmt.Sprint(every.Milliseconds())), Fixed: true}
	}
	if kept := cfg.Groups.OffsetsRetention; kept > 0 {
		all[synonyms.OffsetsRetention] = proxy.Override{Value: new(fmt.Sprint(int64(kept / time.Minute))), Fixed: true}
	}
	for _, name := range privateSettings {
		all[name] = proxy.Override{Fixed: true}
	}
	return all
}

func protocolMap(listeners []configs.Listener) string {
	var all []string
	for _, l := range listeners {
		all = append(all, l.Name+":"+l.SecurityProtocol())
	}
	return strings.Join(all, ",")
}

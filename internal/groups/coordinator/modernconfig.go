package coordinator

import (
	"time"

	"lockstep/fsm"
	"lockstep/internal/kafkaconfig/groupconfig"
)

// modernConfig holds the effective configs of a modern group.
type modernConfig struct {
	session, heartbeat time.Duration
	assignmentInterval time.Duration // the minimum time between two computations of the target assignment
	maxSize            int

	initialDelay time.Duration // streams groups only: the delay of the first rebalance
	standbys     int           // streams groups only: the standby replicas per task
}

// configOf returns the brokers' settings for the group's type, overridden by the group's own configs.
func (c *Coordinator) configOf(g *group) modernConfig {
	settings := c.settings()
	config := groupconfig.Config{Brokers: settings.BrokerSettings}
	c.log.Read(func(state *fsm.Group) { config.Own = state.Catalog.Consumers.Configs[g.name] })
	kind := g.typeName()
	get := func(name string, consumerDefault time.Duration) time.Duration {
		if name = kind + name; kind != consumerProtocol || config.Own[name] != "" {
			return config.Duration(name)
		}
		return consumerDefault
	}
	cfg := modernConfig{session: get(groupconfig.Session, settings.ConsumerSession), maxSize: settings.ConsumerMaxSize,
		heartbeat:          get(groupconfig.Heartbeat, settings.ConsumerHeartbeat),
		assignmentInterval: get(groupconfig.Interval, settings.AssignmentInterval)}
	if kind != consumerProtocol {
		cfg.maxSize = config.MaxMembers(kind)
		cfg.initialDelay = config.Duration(groupconfig.InitialDelay)
		cfg.standbys = config.Number(groupconfig.Standbys)
	}
	return cfg
}

// sessionOf returns a member's session timeout. A classic member chooses its own.
func (cfg modernConfig) sessionOf(m *modernMember) time.Duration {
	if m.Classic != nil {
		return ms(m.Classic.SessionMs)
	}
	return cfg.session
}

package coordinator

import (
	"time"

	"lockstep/fsm"
	"lockstep/internal/kafkaconfig/groupconfig"
)

// timing has the timeouts and intervals of a group whose members have epochs.
type timing struct {
	session, heartbeat time.Duration
	interval           time.Duration // between two computations of the targets
	maxSize            int

	initialDelay time.Duration // streams groups only, as is standbys
	standbys     int
}

// timingOf returns the brokers' settings, or the group's configs where it has some.
func (c *Coordinator) timingOf(g *group) timing {
	s := c.settings()
	config := groupconfig.Config{Brokers: s.Brokers}
	c.log.Read(func(state *fsm.Group) { config.Own = state.Catalog.Consumers.Configs[g.name] })
	kind := g.typeName()
	get := func(name string, ofConsumers time.Duration) time.Duration {
		if name = kind + name; kind != consumerProtocol || config.Own[name] != "" {
			return config.Duration(name)
		}
		return ofConsumers
	}
	t := timing{session: get(groupconfig.Session, s.ConsumerSession), heartbeat: get(groupconfig.Heartbeat, s.ConsumerHeartbeat),
		interval: get(groupconfig.Interval, s.ConsumerInterval), maxSize: s.ConsumerMaxSize}
	if kind != consumerProtocol {
		t.maxSize, t.initialDelay, t.standbys = config.MaxMembers(kind), config.Duration(groupconfig.InitialDelay), config.Number(groupconfig.Standbys)
	}
	return t
}

// sessionOf returns a member's session timeout. A classic member chooses its own.
func (t timing) sessionOf(m *epochMember) time.Duration {
	if m.Classic != nil {
		return ms(m.Classic.SessionMs)
	}
	return t.session
}

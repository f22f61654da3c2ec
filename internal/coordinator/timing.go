package coordinator

import (
	"time"

	"lockstep/fsm"
	"lockstep/internal/groupconfig"
)

// timing is what holds for the members of an epochGroup.
type timing struct {
	session, heartbeat time.Duration
	interval           time.Duration // between two computations of the targets
	maxSize            int
}

// timingOf returns the brokers' settings, or the group's configs where it has some.
func (c *Coordinator) timingOf(g *group) timing {
	s := c.settings()
	config := groupconfig.Config{Brokers: s.Brokers}
	c.log.Read(func(state *fsm.Group) { config.Own = state.Catalog.Consumers.Configs[g.name] })
	get := func(name string, ofConsumers time.Duration) time.Duration {
		if name = g.protocolType + name; g.isShare() || config.Own[name] != "" {
			return config.Duration(name)
		}
		return ofConsumers
	}
	t := timing{get(groupconfig.Session, s.ConsumerSession), get(groupconfig.Heartbeat, s.ConsumerHeartbeat),
		get(groupconfig.Interval, s.ConsumerInterval), s.ConsumerMaxSize}
	if g.isShare() {
		t.maxSize = config.MaxMembers()
	}
	return t
}

// sessionOf returns a member's session timeout. One of the classic protocol has chosen its own.
func (t timing) sessionOf(m *epochMember) time.Duration {
	if m.Classic != nil {
		return ms(m.Classic.SessionMs)
	}
	return t.session
}

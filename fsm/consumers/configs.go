package consumers

import (
	"maps"

	"github.com/twmb/franz-go/pkg/kerr"
)

// GroupConfig is the config for a group name. It may exist before the group is created and after it is deleted.
type GroupConfig struct {
	Group []byte            `json:"group"`
	Set   map[string]string `json:"set,omitempty"`
}

// AlterConfig changes a group's configs. The proposer has validated them.
type AlterConfig struct {
	GroupConfig
	Deleted []string `json:"deleted,omitempty"`
}

func (s *State) alterConfig(env Env, a *AlterConfig) Result {
	name := string(a.Group)
	switch {
	case !env.Shares:
		return rejected(kerr.InvalidRequest.Code, "not every node knows group configs yet")
	case name == "" || len(name) > MaxGroupID:
		return rejected(kerr.InvalidRequest.Code, "the name of a group has 1 to %d bytes", MaxGroupID)
	}
	next := make(map[string]string)
	maps.Copy(next, s.Configs[name])
	for _, key := range a.Deleted {
		delete(next, key)
	}
	maps.Copy(next, a.Set)
	s.Configs[name] = next
	if len(next) == 0 {
		delete(s.Configs, name)
	}
	return Result{}
}

// AdoptConfig imports a group's configs from a broker or a backup, unless the group already has configs.
func (s *State) AdoptConfig(env Env, c GroupConfig) {
	if s.Configs[string(c.Group)] == nil {
		s.alterConfig(env, &AlterConfig{GroupConfig: c})
	}
}

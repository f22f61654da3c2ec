package configs

import (
	"errors"
	"slices"
	"testing"
)

func TestSettingsNameTheirOrigin(t *testing.T) {
	file := write(t, minimal+"  groups: 2\n  max_append_entries: 0\n  join:\nlog: {level: warn, format: text}\nreads: leader\n")
	environ := []string{"LOCKSTEP_LOG_LEVEL=error", "LOCKSTEP_LOG_FORMAT=JSON", "LOCKSTEP_RAFT_GROUPS="}
	e, err := LoadEffective(file, []string{"log.level=debug", "node.rack=r{id+1}"}, environ)
	if err != nil {
		t.Fatal(err)
	}

	got := make(map[string]Setting)
	for _, s := range e.Settings() {
		got[s.Key] = s
	}
	for _, want := range []Setting{
		{"log.level", "debug", Origin{Source: FromFlag}},
		{"node.rack", "r2", Origin{Source: FromFlag}},
		{"log.format", "json", Origin{Source: FromEnvironment, Variable: "LOCKSTEP_LOG_FORMAT"}},
		{"listeners", "PLAINTEXT://127.0.0.1:9092", Origin{Source: FromFile, Line: 5}},
		{"raft.groups", "2", Origin{Source: FromFile, Line: 9}},
		{"reads", "leader", Origin{Source: FromFile, Line: 13}},
		{"raft.join", "false", Origin{Source: FromDefault}},
		{"disk.reserve", "2GiB", Origin{Source: FromDefault}},
		{"raft.listen", "127.0.0.1:7400", Origin{Source: Derived}},
		{"raft.max_append_entries", "12", Origin{Source: Derived}},
	} {
		if got[want.Key] != want {
			t.Errorf("got %+v, want %+v", got[want.Key], want)
		}
	}
}

func TestSettingsCanBeSetAgain(t *testing.T) {
	e, err := LoadEffective("node1.yaml", []string{"raft.founders=1,2,3"}, nil)
	if err != nil {
		t.Fatal(err)
	}

	var sets []string
	for _, s := range e.Settings() {
		sets = append(sets, s.Key+"="+s.Value)
	}
	again, err := LoadEffective("", sets, nil)

	sameValue := func(a, b Setting) bool { return a.Value == b.Value }
	if err != nil || len(sets) != len(knownKeys().paths) || !slices.EqualFunc(e.Settings(), again.Settings(), sameValue) {
		t.Errorf("%v is read as %v: %v", sets, again.Settings(), err)
	}
}

func TestSettingsOfAnInvalidConfiguration(t *testing.T) {
	for set, listed := range map[string]bool{"raft.groups=99": true, "raft.groups=many": false} {
		e, err := LoadEffective("node1.yaml", []string{set}, nil)
		if !errors.Is(err, ErrInvalid) || (len(e.Settings()) > 0) != listed {
			t.Errorf("%s: %d settings, %v", set, len(e.Settings()), err)
		}
	}
}

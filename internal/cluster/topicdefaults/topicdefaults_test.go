package topicdefaults

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

func TestMerge(t *testing.T) {
	for _, tc := range []struct {
		name   string
		values []string // by node
		want   string
	}{
		{"retention.ms", []string{"5", "7", "6"}, "7"},
		{"retention.ms", []string{"5", "-1", "6"}, "-1"},
		{"retention.ms", []string{"-1", "9", "9"}, "-1"},
		{"max.message.bytes", []string{"9", "10", "1"}, "10"},
		{"compression.gzip.level", []string{"-1", "5"}, "5"},
		{"min.insync.replicas", []string{"1", "2", "1"}, "2"},
		{"min.cleanable.dirty.ratio", []string{"0.5", "0.75"}, "0.75"},
		{"compression.type", []string{"lz4", "producer"}, "lz4"},
		{"cleanup.policy", []string{"compact", "compact"}, "compact"},
		{"cleanup.policy", []string{"compact,delete", "delete"}, "delete"},
		{"cleanup.policy", []string{"compact, delete", "delete,compact"}, "compact,delete"},
		{"cleanup.policy", []string{"compact", "delete", "delete"}, ""},
	} {
		nodes := make(map[int32]map[string]string)
		for i, v := range tc.values {
			nodes[int32(i+1)] = map[string]string{tc.name: v}
		}
		if got := merge(nodes)[tc.name]; got != tc.want {
			t.Errorf("%s of %q is %q, want %q", tc.name, tc.values, got, tc.want)
		}
	}
}

// three returns three nodes that call each other. The last one's broker refuses codecs.
func three(t *testing.T, reported []map[string]string, refused ...string) []*Defaults {
	t.Helper()
	all := make([]*Defaults, 3)
	for i := range all {
		all[i] = New(Config{Self: int32(i + 1), Logger: hclog.NewNullLogger(),
			RefusedCodecs: func() []string {
				if i < 2 {
					return nil
				}
				return refused
			},
			Ask: func(context.Context) (map[string]string, error) {
				if reported[i] == nil {
					return nil, errors.New("not now")
				}
				return reported[i], nil
			},
			Up:    func() (bool, <-chan struct{}) { return true, nil },
			Nodes: func() []int32 { return []int32{1, 2, 3} },
			Call: func(_ context.Context, node int32, payload []byte) ([]byte, error) {
				return all[node-1].HandleCall(t.Context(), int32(i+1), payload)
			}})
	}
	for _, d := range all {
		d.Open()
		t.Cleanup(d.Close)
	}
	return all
}

func until(t *testing.T, d *Defaults, what string, ok func(*State) bool) *State {
	t.Helper()
	late := time.After(10 * time.Second)
	for {
		s, changed := d.Changed()
		if ok(s) {
			return s
		}
		select {
		case <-changed:
		case <-late:
			t.Fatalf("not %s: %+v", what, s)
		}
	}
}

// Every node learns which codecs a broker refuses. Topics have no such setting.
func TestNodesKnowRefusedCodecs(t *testing.T) {
	reported := []map[string]string{{"retention.ms": "5"}, {"retention.ms": "5"}, {"retention.ms": "5"}}
	for _, d := range three(t, reported, "snappy", "lz4") {
		s := until(t, d, "told of the codecs", func(s *State) bool { return s.Complete && s.RefusedCodecs == kafkawire.ParseCodecs("snappy,lz4") })
		if len(s.Merged) != 1 || len(s.Own) != 1 || len(s.Differences()) != 0 {
			t.Errorf("among the settings of topics: %v, %v", s.Merged, s.Own)
		}
	}
}

// All nodes compute the same defaults, and follow a change.
func TestNodesAgree(t *testing.T) {
	reported := []map[string]string{{"retention.ms": "5"}, {"retention.ms": "5"}, {"retention.ms": "9", "newer": "x"}}
	all := three(t, reported)
	for i, d := range all {
		s := until(t, d, "sure", func(s *State) bool { return s.Complete })
		if !maps.Equal(s.Merged, map[string]string{"retention.ms": "9", "newer": "x"}) || !maps.Equal(s.Own, reported[i]) {
			t.Errorf("node %d: %+v", i+1, s)
		}
		diff := s.Differences()
		if len(diff) != 1 || diff[0].Setting != "retention.ms" || diff[0].EffectiveValue != "9" || len(diff[0].Nodes) != 3 {
			t.Errorf("node %d: %+v", i+1, diff)
		}
	}
}

// A node whose broker does not respond is awaited for a limited time.
func TestSilentBroker(t *testing.T) {
	all := three(t, []map[string]string{{"retention.ms": "5"}, {"retention.ms": "6"}, nil})
	s := until(t, all[0], "told by node 2", func(s *State) bool { return len(s.Nodes) == 2 })
	if s.Complete || s.Merged["retention.ms"] != "6" {
		t.Errorf("%+v", s)
	}
	all[0].mu.Lock()
	all[0].began = time.Now().Add(-nodeTimeout)
	all[0].mu.Unlock()
	until(t, all[0], "sure without node 3", func(s *State) bool { return s.Complete })
	if s := all[2].State(); s.Complete {
		t.Errorf("a node whose own broker said nothing is sure: %+v", s)
	}
}

// A broker that refuses to send its settings is not awaited: its topics keep Kafka's
// defaults, but all their records.
func TestRefusingBroker(t *testing.T) {
	d := New(Config{Self: 1, Logger: hclog.NewNullLogger(), Nodes: func() []int32 { return []int32{1} },
		RefusedCodecs: func() []string { return nil },
		Ask: func(context.Context) (map[string]string, error) {
			return nil, &broker.CodeError{Code: kerr.ClusterAuthorizationFailed.Code}
		},
		Up: func() (bool, <-chan struct{}) { return true, nil }})
	d.Open()
	defer d.Close()
	if s := until(t, d, "sure", func(s *State) bool { return s.Complete }); len(s.Merged) != 2 || s.Merged["retention.ms"] != "-1" {
		t.Errorf("%+v", s)
	}
}

func FuzzHandleCall(f *testing.F) {
	f.Add([]byte(`{"settings":{"retention.ms":"5","cleanup.policy":"compact,delete"}}`))
	f.Add([]byte(`{"settings":{"retention.ms":"NaN"}}`))
	f.Add([]byte(`{"settings":{},"report":{"revision":1,"dynamic":{"log.retention.ms":"-1"}}}`))
	f.Fuzz(func(_ *testing.T, raw []byte) {
		d := New(Config{Self: 1, Alter: func(context.Context, broker.SettingsChange) error { return nil }, Nodes: func() []int32 { return []int32{1, 2} }, Logger: hclog.NewNullLogger()})
		d.noteReport(1, map[string]string{"retention.ms": "7", "cleanup.policy": "delete"}, nil)
		if _, err := d.HandleCall(context.Background(), 2, raw); err == nil {
			d.State().Differences()
			d.knowledge([]int32{1, 2}, []int32{2}).next()
		}
	})
}

// A change reaches all brokers or none, and the error names the broker that prevents it.
func TestAlter(t *testing.T) {
	all := three(t, []map[string]string{{"retention.ms": "5"}, {"retention.ms": "5"}, {"retention.ms": "5"}})
	var mu sync.Mutex
	got := make(map[int32]int)
	var refuses int32
	for _, d := range all {
		d.cfg.Alter = func(_ context.Context, c broker.SettingsChange) error {
			mu.Lock()
			defer mu.Unlock()
			if refuses == d.cfg.Self {
				return &broker.CodeError{Code: kerr.InvalidConfig.Code, Message: "no such thing"}
			}
			if !c.ValidateOnly {
				got[d.cfg.Self]++
			}
			return nil
		}
	}
	change := broker.SettingsChange{Settings: []broker.SettingEdit{{Name: "log.retention.ms"}}}
	if err := all[1].Alter(t.Context(), change); err != nil || len(got) != 3 {
		t.Errorf("%v, changed %v", err, got)
	}
	clear(got)
	refuses = 3
	err := all[0].Alter(t.Context(), change)
	var code *broker.CodeError
	if !errors.As(err, &code) || code.Code != kerr.InvalidConfig.Code || len(got) != 0 || !strings.Contains(err.Error(), "node 3") {
		t.Errorf("%v, changed %v", err, got)
	}
	refuses = 0
	change.ValidateOnly = true
	if err := all[0].Alter(t.Context(), change); err != nil || len(got) != 0 {
		t.Errorf("only validated: %v, changed %v", err, got)
	}
}

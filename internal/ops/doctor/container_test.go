package doctor

import (
	"strings"
	"testing"

	"lockstep/configs"
	"testing/fstest"
)

func TestAdviceOnOpenFilesMatchesTheRuntime(t *testing.T) {
	for _, tt := range []struct{ file, service, want string }{
		{"etc/hosts", "", "systemd"},
		{".dockerenv", "", "--ulimit"},
		{"run/.containerenv", "", "--ulimit"},
		{"etc/hosts", "set", "a pod"},
	} {
		got := openFilesAdvice(fstest.MapFS{tt.file: {}}, func(string) string { return tt.service })
		if !strings.Contains(got, tt.want) || tt.want != "systemd" && strings.Contains(got, "systemd") {
			t.Errorf("%+v: %s", tt, got)
		}
	}
}

func TestNamesOfContainersAreNotLookedUp(t *testing.T) {
	for broker, want := range map[string]int{"lockstep-broker:19092": 1, "127.0.0.1:19092": 2} {
		cfg, err := configs.Read("", []string{"broker.bootstrap_server=" + broker, "advertised_listeners=A://kafka:29092,B://kafka-1.example:9092"}, nil)
		if got := addressesToResolve(cfg); err != nil || len(got) != want || got[want-1] != "kafka-1.example:9092" {
			t.Errorf("with the broker at %s: %q, %v", broker, got, err)
		}
	}
}

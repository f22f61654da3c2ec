package topicdefaults

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/kafkaconfig/synonyms"
)

func TestOffsetsAreKeptAsLongAsAnyBrokerMayKeepThem(t *testing.T) {
	minutes := func(n string) map[string]string { return map[string]string{synonyms.OffsetsRetention: n} }
	for name, c := range map[string]struct {
		third map[string]string
		want  time.Duration
	}{
		"one keeps them longer":   {minutes("43200"), 30 * 24 * time.Hour},
		"one keeps them shorter":  {minutes("1"), time.Hour},
		"Kafka's largest value":   {minutes("2147483647"), 100 * 365 * 24 * time.Hour},
		"one has no such setting": {map[string]string{}, 0},
		"one is down":             {nil, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			all := three(t, []map[string]string{minutes("60"), minutes("60"), c.third})
			<-time.After(2 * nodeTimeout) // in simulated time

			if got := all[0].State().OffsetsRetention; got != c.want {
				t.Errorf("%s: %v, want %v", name, got, c.want)
			}
		})
	}
}

// Up to 1.4.0, a migration gave the first broker's value to the nodes, and not to the new brokers.
func TestOverriddenOffsetsRetentionIsNoDifference(t *testing.T) {
	overriding := New(Config{OffsetsRetention: 30 * 24 * time.Hour, RefusedCodecs: func() []string { return nil }})
	reported := make(map[int32]map[string]string)
	for id, minutes := range map[int32]string{1: "43200", 2: "10080"} {
		reported[id] = overriding.withNodeSettings(map[string]string{synonyms.OffsetsRetention: minutes})
	}

	if got := Differences(reported); len(got) > 0 {
		t.Errorf("the brokers differ in %v", got)
	}
}

func TestOneNodeForbidsDeletionOnAll(t *testing.T) {
	forbidding := New(Config{DisablesDeletion: func() bool { return true }, RefusedCodecs: func() []string { return nil }})
	for want, third := range map[bool]map[string]string{true: {}, false: forbidding.withNodeSettings(nil)} {
		for i, d := range three(t, []map[string]string{{}, {}, third}) {
			if got, err := d.MayDeleteTopics(t.Context()); got != want || err != nil {
				t.Errorf("node %d: %v, %v; want %v", i+1, got, err, want)
			}
		}
	}
}

func TestNoDeletionBeforeTheOtherNodesAreKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		all := three(t, []map[string]string{{}, nil, nil})
		if got, err := all[0].MayDeleteTopics(ctx); got || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v, %v", got, err)
		}
	})
}

//go:build e2e

package releases

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"testing"

	"lockstep/e2e/harness"
)

// TestOldClients takes applications on all releases through the same steps on a native Kafka cluster and on Lockstep.
// README.md says what must hold, and explains the environment.
func TestOldClients(t *testing.T) {
	names, stepNames := regexp.MustCompile(os.Getenv("OLD_CLIENTS")), regexp.MustCompile(os.Getenv("OLD_CLIENTS_STEPS"))
	releases := slices.DeleteFunc(slices.Clone(allReleases), func(r release) bool { return !names.MatchString(r.name()) })
	steps := slices.DeleteFunc(slices.Clone(allSteps), func(s step) bool { return !stepNames.MatchString(s.name) })
	if len(releases) == 0 {
		t.Fatalf("no release matches %q", names)
	}
	if len(steps) == 0 && !stepNames.MatchString(migration) {
		t.Fatalf("no step matches %q", stepNames)
	}
	programs := install(t, releases)
	if !inOwnNetwork(t) {
		return
	}

	saved := os.Getenv("OLD_CLIENTS_KAFKA_OUTCOME")
	_, err := os.Stat(saved)
	whole := len(releases) == len(allReleases) && len(steps) == len(allSteps) && errors.Is(err, fs.ErrNotExist)
	kafka := outcomeOnKafka(t, programs, steps, saved)
	var c comparison
	t.Run("Lockstep", func(t *testing.T) {
		c = comparison{releases: releases, steps: steps, kafka: kafka}
		c.lockstep = runSteps(t, programs, steps, kafka, func(onPlainBroker func([]string)) cluster {
			return migrateToLockstep(t, &harness.Built, onPlainBroker)
		})
		c.judge(t)
		t.Log("\n" + c.table())
	})

	if page := os.Getenv("OLD_CLIENTS_PAGE"); page != "" && whole && c.lockstep != nil {
		before, _, after := harness.CutSection(t, page, harness.OldClientsHeading)
		check(t, os.WriteFile(page, []byte(before+c.section(harness.Kafka(t).Version)+after), 0o644))
	}
}

// outcomeOnKafka runs the steps on a native cluster, unless the file saved has the outcome of an earlier run.
func outcomeOnKafka(t *testing.T, programs []program, steps []step, saved string) (kafka *outcome) {
	text, err := os.ReadFile(saved)
	if !errors.Is(err, fs.ErrNotExist) {
		check(t, err)
		check(t, json.Unmarshal(text, &kafka))
		return kafka
	}

	finished := t.Run("Kafka", func(t *testing.T) {
		kafka = runSteps(t, programs, steps, nil, func(onPlainBroker func([]string)) cluster { return growKafka(t, onPlainBroker) })
		kafka.logFailures(t, steps)
		kafka.wantMostToContinue(t, len(programs))
	})
	if !finished {
		t.FailNow()
	}
	if saved != "" {
		text, err = json.Marshal(kafka)
		check(t, err)
		check(t, os.WriteFile(saved, text, 0o644))
	}
	return kafka
}

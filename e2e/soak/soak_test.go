//go:build e2e

// Package soak runs a cluster under a light load for hours, and looks for what grows. README.md lists what it judges.
package soak

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
	"lockstep/e2e/soak/growth"
)

// patience ends a wait for what never happens. It is far longer than anything takes on a busy machine.
const patience = 5 * time.Minute

func TestMain(m *testing.M) { harness.Main(m) }

func TestSoak(t *testing.T) {
	duration, err := time.ParseDuration(harness.EnvOr("SOAK_DURATION", "2h"))
	if err != nil || duration < 2*time.Minute {
		t.Fatalf("DURATION=%s: want a duration of at least 2m", os.Getenv("SOAK_DURATION"))
	}

	c := newCluster(t)
	version, err := harness.RunTool(t.Context(), c.Node(1).Bin, "version")
	c.must(err)

	began := time.Now()
	file := createSamplesFile(t, began)
	write := func(line growth.Line) { c.must(json.NewEncoder(file).Encode(line)) }
	write(growth.Line{Plan: &growth.Plan{
		Version: strings.TrimSpace(version), Began: began, Seconds: duration.Seconds(), Nodes: len(c.Nodes), Rates: rates,
	}})
	t.Logf("the cluster is in %s, and the samples are in %s", c.Dir, file.Name())

	load := startLoad(c)
	ctx, cancel := context.WithTimeout(t.Context(), duration)
	defer cancel()
	for harness.Pause(ctx, min(10*time.Second, duration/100)) {
		write(growth.Line{Sample: c.sample(load, began)})
	}
	load.stop()

	write(growth.Line{Outcome: c.checkRecords(load)})
	if err := growth.Report(t.Output(), file.Name()); err != nil {
		t.Error(err)
	}
}

// createSamplesFile creates the file outside the run directory, which a test that passes removes.
func createSamplesFile(t *testing.T, began time.Time) *os.File {
	name, err := filepath.Abs(filepath.Join("..", "data", "soak", began.UTC().Format("20060102T150405Z")+".jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		t.Fatal(err)
	}

	file, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	return file
}

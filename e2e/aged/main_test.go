//go:build e2e

// Package aged looks for work and memory that grow with a cluster's age or size. README.md lists what it judges.
package aged

import (
	"os"
	"testing"

	"lockstep/e2e/aged/testbuild"
	"lockstep/e2e/harness"
)

const (
	KiB = 1 << 10
	MiB = 1 << 20
)

// sizes are N and 10 N.
var sizes = []int{1, 10}

func TestMain(m *testing.M) { harness.Main(m) }

func TestAged(t *testing.T) {
	broker := harness.EnvOr("AGED_BROKER", "kafka")
	if broker != "kafka" && broker != "embedded" {
		t.Fatalf("BROKER=%s: want kafka or embedded", broker)
	}
	opts := harness.ClusterOpts{
		Embedded: broker == "embedded",
		Segments: broker == "kafka" && os.Getenv("AGED_OLD") == "",
		Program:  harness.RewrittenBinary(t, os.Getenv("AGED_OLD"), testbuild.Rewrite),
	}

	for _, part := range []struct {
		name string
		run  func(*testing.T, harness.ClusterOpts)
	}{
		{"old", startOld},
		{"churn", churn},
		{"catch-up", catchUp},
		{"rebuild", rebuild},
		{"planted", planted},
	} {
		t.Run(part.name, func(t *testing.T) {
			t.Parallel()
			part.run(t, opts)
		})
	}
}

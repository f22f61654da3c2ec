//go:build e2e

// Package chaos checks the history of a cluster under seeded faults, at failpoints and
// with mutants.
package chaos

import (
	"testing"

	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

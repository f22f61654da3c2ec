//go:build e2e

// Package compat runs client libraries, applications and the libraries' own test suites
// through a cluster.
package compat

import (
	"testing"

	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

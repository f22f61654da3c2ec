//go:build e2e

// Package e2e tests Lockstep's guarantees in front of unmodified Apache Kafka brokers, in
// real processes. README.md says what the other folders hold, and how to run a test.
package e2e

import (
	"testing"

	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

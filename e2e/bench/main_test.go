//go:build e2e

// Package bench measures throughput, latency and scale, beside plain and clustered Kafka.
package bench

import (
	"testing"

	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

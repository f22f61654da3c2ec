//go:build e2e

// Package protocol compares a node's responses with Kafka's, and sends it extreme, large
// and mutated requests.
package protocol

import (
	"testing"

	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

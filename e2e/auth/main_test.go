//go:build e2e

// Package auth tests TLS, SASL, certificates, users and ACLs in front of Kafka brokers.
package auth

import (
	"testing"

	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

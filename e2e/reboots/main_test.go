//go:build e2e

// Package reboots tests lockstep migrate and lockstep leave under a real systemd, on machines that reboot.
package reboots

import (
	"testing"

	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

//go:build e2e

package harness

import "testing"

func TestMain(m *testing.M) { Main(m) }

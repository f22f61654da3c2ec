package main

import (
	"os"
	"strconv"
	"testing"

	"lockstep/internal/testkit/testaddr"
)

func loopback(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// testPorts returns n free ports of 127.0.0.1.
func testPorts(t *testing.T, n int) []int {
	t.Helper()
	out := make([]int, n)
	for i := range out {
		out[i] = testaddr.Local().FreePort(t)
	}
	return out
}

func writeFile(t *testing.T, name string, raw []byte) {
	t.Helper()
	if err := os.WriteFile(name, raw, 0o600); err != nil {
		t.Fatal(err)
	}
}

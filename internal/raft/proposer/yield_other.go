//go:build !linux

package proposer

// yieldCPU does nothing here, so entries do not wait for a busy CPU.
func yieldCPU() {}

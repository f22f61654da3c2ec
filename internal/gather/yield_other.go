//go:build !linux

package gather

// yieldCPU does nothing here, so entries do not wait for a busy CPU.
func yieldCPU() {}

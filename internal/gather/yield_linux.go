package gather

import "golang.org/x/sys/unix"

// yieldCPU returns at once unless another thread waits for this CPU.
func yieldCPU() { _, _, _ = unix.Syscall(unix.SYS_SCHED_YIELD, 0, 0, 0) } // it cannot fail

package proposer

import "golang.org/x/sys/unix"

// yieldCPU returns at once unless another thread waits for this CPU. If Go's scheduler heard of the call,
// it would wake another thread in this one's place.
func yieldCPU() { _, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) } // it cannot fail

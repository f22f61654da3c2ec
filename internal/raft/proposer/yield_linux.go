package proposer

import "golang.org/x/sys/unix"

// yieldCPU returns at once unless another thread waits for this CPU. It is a raw call, because Go's scheduler
// would otherwise wake another thread in this one's place.
func yieldCPU() { _, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) } // it cannot fail

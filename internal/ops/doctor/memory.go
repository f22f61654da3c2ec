package doctor

import (
	"errors"
	"fmt"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/prometheus/procfs"
)

// Memory is the memory that a process may use, in bytes.
type Memory struct {
	MachineBytes int64 // the total memory of the machine
	LimitBytes   int64 // the cgroup limit of the process, at most MachineBytes
}

// ReadMemory returns the memory of this machine and the limit of this process. It fails on systems other than Linux.
func ReadMemory() (Memory, error) {
	return readMemory(procfs.DefaultMountPoint, memlimit.FromCgroup)
}

func readMemory(procDir string, cgroupLimit memlimit.Provider) (Memory, error) {
	proc, err := procfs.NewFS(procDir)
	if err != nil {
		return Memory{}, err
	}
	info, err := proc.Meminfo()
	if err != nil {
		return Memory{}, err
	}
	if info.MemTotalBytes == nil {
		return Memory{}, errors.New("/proc/meminfo has no MemTotal")
	}

	machine := *info.MemTotalBytes
	limit, err := cgroupLimit()
	if err != nil { // the process has no cgroup, or no limit that it can see
		limit = machine
	}
	return Memory{MachineBytes: int64(machine), LimitBytes: int64(min(limit, machine))}, nil
}

// memoryFindings compares limits.memory_budget with the memory that the process may use.
func memoryFindings(budget int64, m Memory) []Finding {
	var found []Finding
	if budget > m.MachineBytes/2 {
		found = append(found, Finding{Severity: Warning, What: fmt.Sprintf("limits.memory_budget is %d MiB, and the machine has %d MiB", budget>>20, m.MachineBytes>>20),
			Why: "too little memory remains for the broker and the page cache", Next: "lower limits.memory_budget"})
	}
	if need := budget + budget/4; m.LimitBytes < m.MachineBytes && need > m.LimitBytes {
		found = append(found, Finding{Severity: Warning, What: fmt.Sprintf("limits.memory_budget is %d MiB, and this container or service may use %d MiB", budget>>20, m.LimitBytes>>20),
			Why:  "a node may need a quarter more than its budget, and is killed when it exceeds the limit",
			Next: fmt.Sprintf("raise the limit of the container or service to %d MiB, or lower limits.memory_budget", need>>20)})
	}
	if found == nil {
		return ok("the budget is %d MiB of %d MiB", budget>>20, m.LimitBytes>>20)
	}
	return found
}

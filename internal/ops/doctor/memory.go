package doctor

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Memory is the memory that a process may use, in bytes.
type Memory struct {
	MachineBytes int64 // the total memory of the machine
	LimitBytes   int64 // the cgroup limit of the process, at most MachineBytes
}

// ReadMemory reads /proc and /sys below root.
func ReadMemory(root fs.FS) (Memory, error) {
	raw, err := fs.ReadFile(root, "proc/meminfo")
	if err != nil {
		return Memory{}, err
	}
	var kib int64
	if _, err := fmt.Sscanf(string(raw), "MemTotal: %d kB", &kib); err != nil {
		return Memory{}, fmt.Errorf("read MemTotal in /proc/meminfo: %w", err)
	}
	m := Memory{MachineBytes: kib << 10, LimitBytes: kib << 10}
	cgroups, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return m, nil // the kernel has no control groups
	}
	for line := range strings.Lines(string(cgroups)) {
		m.LimitBytes = min(m.LimitBytes, cgroupLimit(root, strings.TrimSpace(line), m.MachineBytes))
	}
	return m, nil
}

// cgroupLimit returns the lowest of ceiling and the memory limits of a cgroup and its parents. line is ID:CONTROLLERS:PATH from
// /proc/self/cgroup. With cgroup v2, CONTROLLERS is empty.
func cgroupLimit(root fs.FS, line string, ceiling int64) int64 {
	fields := strings.SplitN(line, ":", 3)
	if len(fields) != 3 {
		return ceiling
	}
	top, file := "sys/fs/cgroup", "memory.max"
	if fields[1] != "" {
		top, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
		if !slices.Contains(strings.Split(fields[1], ","), "memory") {
			return ceiling
		}
	}
	// Skip missing directories. In a container, PATH may be the host's path, while the container's cgroup is mounted at the root.
	for dir := path.Clean("/" + fields[2]); ; dir = path.Dir(dir) {
		if raw, err := fs.ReadFile(root, path.Join(top, dir, file)); err == nil {
			if limit, err := strconv.ParseInt(strings.TrimSpace(string(raw)), 10, 64); err == nil { // "max" means no limit
				ceiling = min(ceiling, limit)
			}
		}
		if dir == "/" {
			return ceiling
		}
	}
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

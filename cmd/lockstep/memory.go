package main

import (
	"os"
	"runtime/debug"

	"lockstep/configs"
	"lockstep/internal/ops/doctor"
)

// minMemoryLimit is the lowest limit for the garbage collector. Very many partitions need
// that much, whatever the budget for clients is.
const minMemoryLimit = 512 * configs.MiB

// limitMemory makes the garbage collector work harder before the process outgrows
// limits.memory_budget or the memory of its container. Otherwise the heap may grow to
// twice the memory in use. An existing GOMEMLIMIT is kept.
func limitMemory(budget configs.Size) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	m, _ := doctor.ReadMemory(os.DirFS("/")) // if this is not Linux, only the budget limits
	debug.SetMemoryLimit(int64(memoryGoal(budget, configs.Size(m.Limit))))
}

// memoryGoal leaves an eighth for memory that the runtime does not count. most is the process's limit, 0 if unknown.
func memoryGoal(budget, most configs.Size) configs.Size {
	goal := max(minMemoryLimit, budget-budget/8)
	if most > 0 {
		goal = min(goal, most-most/8)
	}
	return goal
}

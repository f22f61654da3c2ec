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
// twice the memory in use. An existing GOMEMLIMIT is kept. The result moves the limit with the replicated state.
func limitMemory(budget configs.Size) (followState func(bytes int)) {
	if os.Getenv("GOMEMLIMIT") != "" {
		return func(int) {}
	}

	m, _ := doctor.ReadMemory() // if this is not Linux, only the budget limits
	var current configs.Size
	followState = func(bytes int) {
		if goal := memoryGoal(budget, configs.Size(bytes), configs.Size(m.LimitBytes)); goal != current {
			current = goal
			debug.SetMemoryLimit(int64(goal)) // it stops the world
		}
	}
	followState(0)
	return followState
}

// memoryGoal leaves an eighth for memory that the runtime does not count. most is the process's limit, 0 if unknown.
// No collection frees the state, so a large one raises the goal. Otherwise the collector would run all the time.
func memoryGoal(budget, state, most configs.Size) configs.Size {
	goal := max(minMemoryLimit, budget-budget/8)
	goal = max(goal, goal/2+state/configs.MiB*configs.MiB)
	if most > 0 {
		goal = min(goal, most-most/8)
	}
	return goal
}

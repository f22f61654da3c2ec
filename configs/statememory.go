package configs

// leastStateBytes is what very many partitions need, whatever the budget for clients is.
const leastStateBytes = 256 * MiB

// StateBytes returns the limit of the replicated state's memory.
func (c Config) StateBytes() int { return int(max(c.Limits.MemoryBudget/2, leastStateBytes)) }

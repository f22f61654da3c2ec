package configs

// RaftRPCsInFlight is how many AppendEntries a leader may have in flight to one follower
// (transport, raftPipeline).
const RaftRPCsInFlight = 2

// raftMaxAppendEntries is the highest automatic value of raft.max_append_entries.
// Measurements showed no gain above 64 for batched proposals.
const raftMaxAppendEntries = 64

// ReplicationBytes returns the most bytes that Raft can hold for replication.
// hashicorp/raft limits an AppendEntries by entries only. So if a node leads every group,
// and all followers catch up on entries of the largest size, it holds
//
//	groups × followers × RPCs in flight × max_append_entries × max_entry_bytes
//
// A follower decodes one AppendEntries per group and needs less.
func (c Config) ReplicationBytes() int64 {
	return c.bytesPerAppendEntry() * int64(c.Raft.MaxAppendEntries)
}

// bytesPerAppendEntry returns the memory for each unit of raft.max_append_entries. It
// limits the factors to their valid ranges, so that it cannot overflow before the
// configuration was validated.
func (c Config) bytesPerAppendEntry() int64 {
	followers := int64(clamp(len(c.Raft.Peers)-1, 1, maxPeers))
	groups := int64(clamp(c.Raft.Groups, 1, maxGroups))
	entry := max(1, min(c.Raft.MaxEntryBytes, MaxEntryBytesCeiling))
	return groups * followers * RaftRPCsInFlight * int64(entry)
}

// ApplierBytes returns how much of one Raft group's log may be queued in memory for the local broker. All groups together get
// 3/16 of the budget. The rest is read from the log again.
func (c Config) ApplierBytes() int64 {
	share := int64(c.Limits.MemoryBudget) / 16 * 3 / int64(clamp(c.Raft.Groups, 1, maxGroups))
	return max(int64(leastApplierBytes), min(share, int64(usualApplierBytes)))
}

// LargestBatch returns the largest record batch that the node accepts, whatever a topic allows.
func (c Config) LargestBatch() Size {
	return min(c.LargestEntry(), c.Limits.MaxFrameBytes-entryHeadroom)
}

// UsualEntryBytes is what the memory budget counts for an entry if raft.max_entry_bytes is not set.
const UsualEntryBytes = 8 * MiB

// LargestEntry returns raft.max_entry_bytes if it was set. Otherwise one batch may take the memory of a whole AppendEntries.
func (c Config) LargestEntry() Size {
	if !c.padsEntries {
		return c.Raft.MaxEntryBytes
	}

	entries := Size(clamp(c.Raft.MaxAppendEntries, 1, maxRaftEntries))
	return min(entries*c.Raft.MaxEntryBytes, c.Raft.Log.SegmentBytes, MaxEntryBytesCeiling)
}

// PadAboveBytes returns the size above which an entry must count as several, 0 if no batch is that large.
func (c Config) PadAboveBytes() int {
	if c.LargestEntry() <= c.Raft.MaxEntryBytes {
		return 0
	}
	return int(c.Raft.MaxEntryBytes)
}

// ReadAheadBytes returns the memory for the batches that are read for share groups.
func (c Config) ReadAheadBytes() int { return int(c.Limits.MemoryBudget / 32) }

// CopyBytes returns the memory for the batches that are copied from peers.
func (c Config) CopyBytes() int64 { return int64(c.Limits.MemoryBudget) / 8 }

// FetchSessionBytes returns the memory for consumers' fetch sessions. Share sessions have as much.
func (c Config) FetchSessionBytes() int64 { return int64(c.Limits.MemoryBudget) / 16 }

// AssignedPartitions returns how many partitions and tasks the group coordinator may assign. Each takes up to 320 bytes, so all
// take about a third of the budget.
func (c Config) AssignedPartitions() int { return int(c.Limits.MemoryBudget / KiB) }

// maxFittingAppendEntries returns the largest raft.max_append_entries that fits
// limits.memory_budget beside the clients' requests; 0 if not even one fits.
func (c Config) maxFittingAppendEntries() int {
	room := int64(c.sharedBudget()) - int64(c.Limits.MaxInflightBytes)
	if room <= 0 || c.Limits.MaxInflightBytes < 0 {
		return 0
	}
	return int(min(room/c.bytesPerAppendEntry(), raftMaxAppendEntries))
}

// The automatic limits, if the memory budget has room for them.
const (
	usualApplierBytes     = 64 * MiB
	leastApplierBytes     = 8 * MiB // room for one entry of UsualEntryBytes
	usualInflightBytes    = 256 * MiB
	usualConnectionBytes  = 32 * MiB
	smallestInflightBytes = 8 * MiB // Validate refuses a budget that is too small for this
)

// fitLimits sets the limits of requests that are not set.
func (c *Config) fitLimits() {
	l := &c.Limits
	if l.MaxInflightBytes == 0 {
		one := *c
		one.Raft.MaxAppendEntries = max(1, c.Raft.MaxAppendEntries)
		room := min(l.MemoryBudget/2, c.sharedBudget()-Size(one.ReplicationBytes()))
		l.MaxInflightBytes = max(smallestInflightBytes, min(max(room, l.MaxInflightBytesPerConnection), usualInflightBytes))
	}
	if l.MaxInflightBytesPerConnection == 0 {
		l.MaxInflightBytesPerConnection = min(l.MaxInflightBytes, usualConnectionBytes)
	}
	if l.MaxFrameBytes == 0 {
		l.MaxFrameBytes = min(l.MaxInflightBytes, MaxFrameBytesCeiling)
	}
}

func clamp(v, low, high int) int { return max(low, min(v, high)) }

// usualBatchBytes is the default of raft.batch_bytes. It is valid with every raft.max_entry_bytes:
// the smaller of the two counts.
const usualBatchBytes = MiB

package brokersettings

import (
	"fmt"
	"slices"
	"strconv"

	"lockstep/configs"
)

// sizes lets the nodes take the requests and batches that the broker took, as far as they can.
func (j *judge) sizes() {
	// A node's requests must hold a batch of Kafka's default size.
	const leastRequest = configs.MiB + 8*configs.KiB
	request := configs.Size(j.number(keyRequest))
	frame := min(max(request, leastRequest), configs.MaxFrameBytesCeiling)
	if request > 0 && request < configs.MaxFrameBytesCeiling {
		// The node's requests to its broker are not those of its clients, and may be larger.
		j.set("limits.max_frame_bytes=%s", frame)
		j.verdict.Lines[keyRequest] = strconv.FormatInt(int64(configs.MaxFrameBytesCeiling), 10)
	}
	if request > 0 && request < frame {
		j.note("%s: The nodes take requests of %d bytes, because a batch of the default size must fit. Lower %s to keep batches small.", keyRequest, frame, keyBatch)
	} else if request > frame {
		j.note("%s: The nodes close a connection whose request is above %d bytes. Keep the producers' max.request.size below that.", keyRequest, frame)
	}
	batch := configs.Size(j.number(keyBatch))
	if request > 0 {
		batch = min(batch, request) // no larger one has reached the broker
	}
	largest, best := j.largestBatch(), ""
	if batch <= largest {
		return
	}
	for entry := configs.MaxEntryBytesCeiling; entry > configs.Default().Raft.MaxEntryBytes; entry -= configs.MiB {
		set := "raft.max_entry_bytes=" + entry.String()
		if size := j.largestBatch(set); size > largest {
			largest, best = size, set
		}
	}
	if best != "" {
		j.set("%s", best)
	}
	if batch <= largest {
		return
	}
	next := "Keep the producers' max.request.size below that, and split larger records. lockstep doctor names topics that hold batches above 16 MiB."
	if largest < configs.MaxEntryBytesCeiling {
		next = "Raise limits.memory_budget, raft.max_entry_bytes (up to 16MiB) and limits.max_frame_bytes, or keep the producers' max.request.size below that."
	}
	j.note("%s: The nodes take batches of %d bytes, not %d, and refuse larger ones with MESSAGE_TOO_LARGE. %s", keyBatch, largest, batch, next)
}

// largestBatch returns what the nodes take with one more setting, 0 if their memory does not allow it.
func (j *judge) largestBatch(more ...string) configs.Size {
	peers := "raft.peers=1=node-1:1" // only their number counts
	for id := 2; id <= j.move.Nodes; id++ {
		peers += fmt.Sprintf(",%d=node-%[1]d:1", id)
	}
	cfg, err := configs.Read("", slices.Concat([]string{peers}, j.verdict.Sets, more, j.move.Sets), nil)
	fits := cfg.Raft.MaxAppendEntries > 0 && cfg.ReplicationBytes() <= int64(cfg.Limits.MemoryBudget-cfg.Limits.MaxInflightBytes) &&
		cfg.Limits.MaxFrameBytes <= cfg.Limits.MaxInflightBytes && cfg.Raft.MaxEntryBytes <= cfg.Raft.Log.SegmentBytes
	if err != nil || !fits {
		return 0
	}
	return cfg.LargestBatch()
}

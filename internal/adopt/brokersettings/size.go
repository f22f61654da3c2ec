package brokersettings

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"lockstep/configs"
)

// sizes raises the nodes' limits to the request and batch sizes that the broker accepted, as far as possible.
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
	key := keyBatch
	if own := configs.Size(j.move.TopicBatch); own > batch {
		batch = own
		key = "max.message.bytes of a topic"
	}
	if request > 0 {
		batch = min(batch, request) // no larger one has reached the broker
	}
	j.fitBatch(key, batch)
}

// usualLargeEntry is the least raised entry size, with headroom for future topics. Larger ones mean fewer entries per RPC.
const usualLargeEntry = 16 * configs.MiB

// fitBatch raises raft.max_entry_bytes until the batch fits, as far as the memory budget allows.
func (j *judge) fitBatch(key string, batch configs.Size) {
	largest := j.largestBatch(j.move.Sets...)
	best := ""
	if batch <= largest {
		return
	}
	needed := min(max((batch+configs.MiB-1)/configs.MiB*configs.MiB, usualLargeEntry), configs.MaxEntryBytesCeiling)
	for entry := needed; entry > configs.UsualEntryBytes; entry -= configs.MiB {
		set := "raft.max_entry_bytes=" + entry.String()
		if size := j.largestBatch(append([]string{set}, j.move.Sets...)...); size > largest {
			largest = size
			best = set
		}
	}
	if best != "" {
		j.set("%s", best)
	}
	if batch > largest {
		j.note("%s: The nodes take batches of %d bytes, not %d, and refuse larger ones with MESSAGE_TOO_LARGE. %s", key, largest, batch, j.largerBatchAdvice(largest, needed))
	}
}

// largerBatchAdvice returns advice on the settings that would allow larger batches.
func (j *judge) largerBatchAdvice(largest, entry configs.Size) string {
	const (
		step = 64 * configs.MiB
		most = 64 * configs.GiB
	)
	cfg, _ := configs.Read("", j.move.Sets, nil) // they were checked when they were given
	for budget := max(cfg.Limits.MemoryBudget, step); budget <= most && entry > largest; budget += step {
		sets := []string{"raft.max_entry_bytes=" + entry.String(), "limits.memory_budget=" + budget.String()}
		if size := j.largestBatch(slices.Concat(j.move.Sets, sets)...); size >= entry {
			return fmt.Sprintf("For %d bytes run init with --set %s, and give each node that much memory. Or keep the producers' max.request.size below the limit.",
				size, strings.Join(sets, " --set "))
		} else if size > 0 && budget > cfg.Limits.MemoryBudget+8*configs.GiB {
			break // memory is not the limiting factor
		}
	}
	if largest < entry {
		return "Raise limits.max_frame_bytes and raft.max_entry_bytes, or keep the producers' max.request.size below that."
	}
	return "No setting allows more: keep the producers' max.request.size below that, and split larger records. lockstep doctor names topics that hold a larger batch."
}

// largestBatch returns the nodes' batch size limit with the extra settings, 0 if those exceed the memory budget.
func (j *judge) largestBatch(more ...string) configs.Size {
	var peers strings.Builder
	peers.WriteString("raft.peers=1=node-1:1") // only their number counts
	for id := 2; id <= j.move.Nodes; id++ {
		fmt.Fprintf(&peers, ",%d=node-%[1]d:1", id)
	}
	cfg, err := configs.Read("", slices.Concat([]string{peers.String()}, j.verdict.Sets, more), nil)
	fits := cfg.Raft.MaxAppendEntries > 0 && cfg.ReplicationBytes() <= int64(cfg.Limits.MemoryBudget-cfg.Limits.MaxInflightBytes) &&
		cfg.Limits.MaxFrameBytes <= cfg.Limits.MaxInflightBytes && cfg.Raft.MaxEntryBytes <= cfg.Raft.Log.SegmentBytes
	if err != nil || !fits {
		return 0
	}
	return min(cfg.LargestBatch(), cfg.Raft.MaxEntryBytes) // more than this depends on the brokers and the number of nodes
}

package consumers

import (
	"encoding/binary"
	"math"

	"lockstep/fsm/codec"
)

// LeaderEpoch is the leader epoch that a client committed with an offset, plus 1. Zero is none.
type LeaderEpoch uint32

// LeaderEpochOf converts Kafka's field, in which a negative number is none.
func LeaderEpochOf(epoch int32) LeaderEpoch { return LeaderEpoch(max(int64(epoch), -1) + 1) }

// Kafka returns Kafka's field.
func (e LeaderEpoch) Kafka() int32 { return int32(int64(e) - 1) }

// keptEpoch returns e, or 0 if the feature level does not store leader epochs yet.
func (env Env) keptEpoch(e LeaderEpoch) LeaderEpoch {
	if !env.LeaderEpochs {
		return 0
	}
	return e
}

// appendEpoch encodes the leader epoch of an offset in a state.
func (env Env) appendEpoch(b []byte, e LeaderEpoch) []byte {
	if !env.LeaderEpochs {
		return b
	}
	return binary.AppendUvarint(b, uint64(e))
}

// readEpoch reads what appendEpoch wrote.
func (env Env) readEpoch(r *codec.Reader) LeaderEpoch {
	if !env.LeaderEpochs {
		return 0
	}
	return readLeaderEpoch(r)
}

func readLeaderEpoch(r *codec.Reader) LeaderEpoch {
	return LeaderEpoch(r.Number("leader epoch", math.MaxInt32+1))
}

// appendEpochs ends a command with the leader epochs of all its offsets. If none has one it adds
// nothing, so that older builds can read the command.
func appendEpochs(b []byte, lists ...[]OffsetToCommit) []byte {
	without := len(b)
	some := false
	for _, offsets := range lists {
		for i := range offsets {
			b = binary.AppendUvarint(b, uint64(offsets[i].LeaderEpoch))
			some = some || offsets[i].LeaderEpoch != 0
		}
	}
	if !some {
		return b[:without]
	}
	return b
}

// readLeaderEpochs reads what appendEpochs wrote into the offsets.
func readLeaderEpochs(r *codec.Reader, lists ...[]OffsetToCommit) {
	if len(r.Rest) == 0 {
		return
	}
	some := false
	for _, offsets := range lists {
		for i := range offsets {
			offsets[i].LeaderEpoch = readLeaderEpoch(r)
			some = some || offsets[i].LeaderEpoch != 0
		}
	}
	if !some {
		r.Fail("bytes follow the offsets, and are not leader epochs")
	}
}

func offsetsOf(commits []OffsetCommit) [][]OffsetToCommit {
	lists := make([][]OffsetToCommit, len(commits))
	for i := range commits {
		lists[i] = commits[i].Offsets
	}
	return lists
}

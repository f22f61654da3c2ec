package fsm

import (
	"fmt"

	"lockstep/kafkawire"
)

// RebuiltBatch returns the batch that an entry's nth command appended, if that is a KindAppendMerged with duplicate or rejected
// parts. It needs no state: parts are the command's Result.Parts, of which only the verdicts count.
func RebuiltBatch(entry []byte, nth int, parts []PartResult) (kafkawire.Batch, error) {
	_, cmds, err := DecodeEntry(entry)
	if err != nil {
		return nil, err
	}
	if nth >= len(cmds) {
		return nil, fmt.Errorf("command %d of %d: %w", nth, len(cmds), ErrCorruptEntry)
	}

	args, err := decodeCommand(cmds[nth])
	if err != nil {
		return nil, err
	}
	merged, ok := args.(*mergedArgs)
	if !ok || merged.parts() != len(parts) {
		return nil, fmt.Errorf("command %d is not a merged append of %d parts: %w", nth, len(parts), ErrCorruptEntry)
	}
	return merged.appended(parts)
}

package foreigntopics

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"lockstep/fsm"
)

// CopyID identifies one broker's copy of a topic in fsm.Adopted. It is the broker's topic id or, without topic ids, the node
// plus a digest of the log end offsets. Such an id changes as the copy grows, and is "" if it is empty.
func CopyID(node int32, uuid [16]byte, ends []int64) string {
	if uuid != [16]byte{} {
		return hex.EncodeToString(uuid[:])
	}
	if !HasRecords(ends) {
		return ""
	}
	digest := sha256.New()
	for n, end := range ends {
		if end > 0 { // the applier may have added partitions before a crash
			fmt.Fprintf(digest, "%d:%d,", n, end)
		}
	}
	return fmt.Sprintf("%s/%.8x", OfNode(node), digest.Sum(nil))
}

// NoCopy stands for the id of an empty topic on a broker without topic ids. An adoption creates such a topic again.
const NoCopy = "none"

const nodePrefix = "node-"

// OfNode is the prefix of all ids of a node's copies, if its broker has no topic ids. IsSource accepts it as an id.
func OfNode(node int32) string { return fmt.Sprint(nodePrefix, node) }

// NamesNode reports whether a CopyID has the node form, used for brokers without topic ids.
func NamesNode(id string) bool { return strings.HasPrefix(id, nodePrefix) }

// IsSource reports whether the copy with that id was adopted. It may have grown since.
func IsSource(a *fsm.Adopted, id string) bool {
	id, _, _ = strings.Cut(id, "/")
	return slices.ContainsFunc(a.Sources, func(source string) bool { return source == id || strings.HasPrefix(source, id+"/") })
}

// HasRecords reports whether partitions with these log end offsets ever had a record.
func HasRecords(ends []int64) bool {
	return slices.ContainsFunc(ends, func(end int64) bool { return end > 0 })
}

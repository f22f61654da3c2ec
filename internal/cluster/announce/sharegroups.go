package announce

import "strings"

// MaxShareGroups caps the share groups in announcements and in status, to the first by name. Metrics cover all groups.
const MaxShareGroups = 20

// ShareGroupReport sums a share group's lag and record locks over the partitions that a node leads.
type ShareGroupReport struct {
	// Name is the share group's name.
	//
	// See ShownGroup.
	Name  string `json:"name"`
	Lag   int64  `json:"lag"`   // offsets that may still be delivered
	Locks int64  `json:"locks"` // records that members hold
}

// MaxBacklogs caps the Backlog entries in one announcement.
const MaxBacklogs = 256

// Backlog is a share-partition with records that its leader could deliver now.
type Backlog struct {
	Group     uint32 `json:"g"` // a hash of the share group's name
	Topic     uint64 `json:"t"`
	Partition int32  `json:"p"`
}

// ShownGroup truncates and sanitizes a group's name for reports and labels: a client may send 32 KiB of arbitrary bytes.
func ShownGroup(name string) string { return strings.ToValidUTF8(name[:min(len(name), 255)], "?") }

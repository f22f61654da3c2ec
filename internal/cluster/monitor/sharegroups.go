package monitor

import "strings"

// MaxShareGroups is how many share groups a node announces, and status shows: the first by name. Metrics have all.
const MaxShareGroups = 20

// ShareGroupReport is about a share group's share-partitions among the partitions that a node leads.
type ShareGroupReport struct {
	Name  string `json:"name"` // see ShownGroup
	Lag   int64  `json:"lag"`
	Locks int64  `json:"locks"`
}

// MaxBacklogs is how many an announcement has.
const MaxBacklogs = 256

// Backlog is a share-partition with records that its leader could deliver now.
type Backlog struct {
	Group     uint32 `json:"g"` // a hash of the share group's name
	Topic     uint64 `json:"t"`
	Partition int32  `json:"p"`
}

// ShownGroup returns a group's name for reports and labels. A client may have chosen 32 KiB of any bytes.
func ShownGroup(name string) string { return strings.ToValidUTF8(name[:min(len(name), 255)], "?") }

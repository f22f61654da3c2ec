package monitor

import "strings"

// MaxShareGroups is how many share groups a node announces, and status shows: the first by name. Metrics have all.
const MaxShareGroups = 20

// ShareGroupReport is about a share group's queues in the partitions that a node leads.
type ShareGroupReport struct {
	Name  string `json:"name"` // see ShownGroup
	Lag   int64  `json:"lag"`
	Locks int64  `json:"locks"`
}

// ShownGroup returns a group's name for reports and labels. A client may have chosen 32 KiB of any bytes.
func ShownGroup(name string) string { return strings.ToValidUTF8(name[:min(len(name), 255)], "?") }

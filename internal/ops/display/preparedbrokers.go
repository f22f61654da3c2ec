package display

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"lockstep/internal/adopt"
)

// PreparedBrokers writes the result of lockstep backup prepare for each node's broker.
func PreparedBrokers(w io.Writer, reports map[int32]adopt.LeaveReport) error {
	t := NewTable(w, "BROKER OF\tGROUPS\tOFFSETS\tMISSING PARTITIONS")
	ids := slices.Sorted(maps.Keys(reports))
	for _, id := range ids {
		fmt.Fprintf(t, "node %d\t%d\t%d\t%d\n", id, reports[id].Groups, reports[id].Offsets, reports[id].Missing)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for _, id := range ids {
		r := reports[id]
		if r.Error != "" {
			fmt.Fprintf(w, "! node %d: %s\n", id, r.Error)
		}
		if len(r.Occupied) > 0 {
			fmt.Fprintf(w, "! node %d: consumer groups with members, stop their consumers: %q\n", id, r.Occupied)
		}
		if len(r.Unsupported) > 0 {
			fmt.Fprintf(w, "! node %d: its broker does not support share groups or some group configs: upgrade it to Kafka 4.4 and run "+
				"kafka-features.sh upgrade, or delete those configs, such as errors.deadletterqueue.*; only if it has no share groups at all, "+
				"delete these too: %q\n", id, r.Unsupported)
		}
		if r.Again > 0 {
			fmt.Fprintf(w, "node %d: its broker will deliver up to %d records again that share groups have acknowledged\n", id, r.Again)
		}
	}
	return nil
}

package status

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/diskspace"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/progress"
)

// addDisks reports the disks that have reached disk.reserve, or will within a day.
func (s *Cluster) addDisks(announced map[int32]*announce.Announcement) {
	var low []string
	var first *diskspace.Report // the disk that is low, or will be first
	disks := 0
	soon := 0
	for _, id := range slices.Sorted(maps.Keys(announced)) {
		d := announced[id].Disk
		if r := announced[id].Recovery; d != nil && d.CopiesWait && r != nil && r.Copy != nil { // restores: see addRestore
			s.add(finding.New(finding.CopiesWait, "copies onto the broker of node %d wait, because its disk has reached disk.reserve%s", id, largest(d)).At(id))
		}
		switch {
		case d == nil:
			continue
		case d.Low:
			low = append(low, fmt.Sprintf("node %d has %s", id, progress.Bytes(d.Room)))
		case d.Soon():
			soon++
		}

		disks++
		if (d.Low || d.Soon()) && (first == nil || d.FullIn < first.FullIn) {
			first = d
		}
	}

	lowText := fmt.Sprintf("%d of %d disks have reached disk.reserve (%s)", len(low), disks, strings.Join(low, ", "))
	switch {
	case first == nil:
	case announce.DisksFull(announced):
		s.add(finding.New(finding.ProducersRefused, "producers are refused: %s%s", lowText, largest(first)))
	case len(low) > 0:
		s.add(finding.New(finding.DisksFilling, "%s%s", lowText, largest(first)))
	default:
		s.add(finding.New(finding.DisksFilling, "%d of %d disks fill in about %s%s", soon, disks, progress.Seconds(first.FullIn), largest(first)))
	}
}

func largest(d *diskspace.Report) string {
	if d.InDataDir {
		return "; it is the disk of data_dir, which has no topics"
	}
	var all []string
	for _, t := range d.Largest {
		all = append(all, t.Topic+" "+progress.Bytes(t.Bytes))
	}
	if all == nil {
		return ""
	}
	return "; largest topics: " + strings.Join(all, ", ")
}

package status

import (
	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/progress"
)

// copyTimeLeft returns how long a node's copies will take, in words.
func copyTimeLeft(a *announce.Announcement) string {
	if a.Recovery == nil || a.Recovery.Copy == nil {
		return "time left unknown"
	}
	return a.Recovery.Copy.TimeLeft()
}

// copyCause explains a broker's lag in a Raft group by the copies that it is receiving. It returns "" if there are none.
func copyCause(a *announce.Announcement, group uint32) string {
	if !announce.HasBroker(a) || !a.Groups[group].Copies() {
		return ""
	}
	return "it copies partitions from another broker (" + copyTimeLeft(a) + ")"
}

// addSpool reports on a node's spool, which holds new records in data_dir until a copy ends. a is nil if the node is unreachable.
func (s *Cluster) addSpool(a *announce.Announcement, announced map[int32]*announce.Announcement) {
	if a == nil {
		return
	}

	for i := range a.Groups {
		rep := &a.Groups[i]
		spool := rep.Log.Spool
		if spool == nil {
			continue
		}

		switch held := len(announce.HeldForSpool(rep.Group, a.Node, announced)); {
		case spool.Error != "":
			s.add(finding.New(finding.SpoolFails, "node %d cannot write its spool, so the log of Raft group %d grows until its copies end (%s): %s",
				a.Node, rep.Group, copyTimeLeft(a), spool.Error).At(a.Node))
		case held > 0:
			s.add(finding.New(finding.ProducersSlowed, "producers of %d partitions of Raft group %d wait until node %d has copied them (%s): their new records have filled its spool of %s",
				held, rep.Group, a.Node, copyTimeLeft(a), progress.Bytes(spool.Limit)).At(a.Node).
				WithNext("wait for the copy, or raise recovery.spool_bytes"))
		case spool.Limit > 0 && spool.Bytes > spool.Limit/2 && rep.Copies():
			s.add(finding.New(finding.SpoolFilling, "node %d copies partitions of Raft group %d (%s), whose new records take %s of its spool of %s: at recovery.spool_bytes their producers may have to wait",
				a.Node, rep.Group, copyTimeLeft(a), progress.Bytes(spool.Bytes), progress.Bytes(spool.Limit)).At(a.Node))
		}
	}
}

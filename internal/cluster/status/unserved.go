package status

import (
	"cmp"
	"strconv"
	"strings"

	"lockstep/internal/cluster/clientview"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/sys/finding"
)

// addUnserved counts the partitions that are offline or below min.insync.replicas.
func (r *Reporter) addUnserved(s *Cluster, published *clientview.Published) {
	s.UnderMinInSync = r.underMinInSync(published)

	s.NotReady = published.Unserved()
	if s.NotReady > published.BeingCreated() {
		s.add(finding.New(finding.PartitionsOffline, "%d partitions have no leader that can serve them", s.NotReady))
	}
}

// underMinInSync counts the partitions that refuse records with acks=all.
func (r *Reporter) underMinInSync(published *clientview.Published) (n int) {
	var defaults map[string]string
	if r.topicDefaults != nil {
		defaults = r.topicDefaults()
	}

	for _, t := range published.Degraded() {
		setting := cmp.Or(t.Config[kafkaconfig.MinInSyncReplicas], defaults[kafkaconfig.MinInSyncReplicas])
		least, err := strconv.Atoi(strings.TrimSpace(setting))
		if err != nil {
			continue
		}

		for _, p := range t.Partitions {
			inSync, all := p.Copies()
			if p.Leader >= 0 && inSync < min(least, all) {
				n++
			}
		}
	}
	return n
}

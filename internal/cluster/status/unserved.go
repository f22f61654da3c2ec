package status

import (
	"cmp"
	"strconv"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/kafkaconfig"
	"lockstep/proxy"
)

// addUnserved counts the topics and partitions that clients cannot use, or not in full.
func (c *Reporter) addUnserved(s *Cluster, published *monitor.Published) {
	c.node.Catalog().Read(func(g *fsm.Group) { s.Unadopted = len(g.Catalog.Adoption.Waiting) })
	s.UnderMinInSync = c.underMinInSync(published.View)

	s.NotReady = published.Unserved()
	if s.NotReady > published.BeingCreated() {
		s.Problems = append(s.Problems, strconv.Itoa(s.NotReady)+" "+unserved)
	}
}

// underMinInSync counts the partitions that refuse records with acks=all.
func (c *Reporter) underMinInSync(v *proxy.View) (n int) {
	var defaults map[string]string
	if c.topicDefaults != nil {
		defaults = c.topicDefaults()
	}

	for _, t := range v.Topics {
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

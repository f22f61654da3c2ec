package client

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/proxy"
)

// NamesOf resolves topic ids to names. An unknown id gets "", and unknown is the error code for such ids. Names are cached per
// connection to avoid scanning all topics, so only the connection's reader may call it.
func (r *Request) NamesOf(ids [][16]byte) (names []string, unknown int16) {
	names = make([]string, len(ids))
	if v := r.Cluster.View(); !r.findNames(v, ids, names) {
		v = r.ViewFor(r.Context, func(*proxy.View) bool { return false })
		r.findNames(v, ids, names)
		if v.MayLackID() {
			return names, kerr.NotLeaderForPartition.Code
		}
	}
	return names, kerr.UnknownTopicID.Code
}

func (c *Conn) findNames(v *proxy.View, ids [][16]byte, names []string) (all bool) {
	if c.topicNames == nil || len(c.topicNames) > 2*len(v.Topics)+1 { // most cached topics are deleted
		c.topicNames = make(map[[16]byte]string)
	}
	var byID map[[16]byte]*proxy.Topic
	all = true
	for i, id := range ids {
		t := v.Topics[c.topicNames[id]]
		if t == nil || t.KafkaID != id {
			if byID == nil {
				byID = v.TopicsByID()
			}
			if t = byID[id]; t == nil {
				names[i], all = "", false
				continue
			}
			c.topicNames[id] = t.Name
		}
		names[i] = t.Name
	}
	return all
}
